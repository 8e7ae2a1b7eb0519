import java.io.*;
import java.lang.reflect.InvocationHandler;
import java.net.Socket;
import org.apache.hadoop.ipc.*;
import org.apache.hadoop.ipc.protobuf.ProtobufRpcEngine2Protos.RequestHeaderProto;
import org.apache.hadoop.ipc.protobuf.RpcHeaderProtos.*;
import org.apache.hadoop.security.SaslRpcServer.AuthMethod;
import org.apache.hadoop.security.UserGroupInformation;
import org.apache.hadoop.thirdparty.protobuf.*;
import org.apache.hadoop.util.ProtoUtil;

/** Makes RPCs on the caller's thread. Hadoop's client passes each through three, which is slower. */
class Connection implements InvocationHandler, Closeable {
  private final Socket socket;
  private final DataInputStream in;
  private final String protocol;
  private final byte[] clientId = ClientId.getClientId();
  private int calls;

  Connection(int port, Class<?> protocol, UserGroupInformation user) throws IOException {
    this.protocol = RPC.getProtocolName(protocol);
    socket = new Socket("127.0.0.1", port);
    socket.setTcpNoDelay(true);
    in = new DataInputStream(new BufferedInputStream(socket.getInputStream()));
    socket.getOutputStream().write(new byte[] {'h', 'r', 'p', 'c', RpcConstants.CURRENT_VERSION, 0, 0});
    send(RpcConstants.CONNECTION_CONTEXT_CALL_ID, ProtoUtil.makeIpcConnectionContext(this.protocol, user, AuthMethod.SIMPLE));
  }

  private void send(int callId, Message... parts) throws IOException {
    var body = new ByteArrayOutputStream();
    ProtoUtil.makeRpcRequestHeader(RPC.RpcKind.RPC_PROTOCOL_BUFFER, RpcRequestHeaderProto.OperationProto.RPC_FINAL_PACKET, callId, 0, clientId)
        .writeDelimitedTo(body);
    for (var part : parts) part.writeDelimitedTo(body);
    socket.getOutputStream().write(java.nio.ByteBuffer.allocate(4 + body.size()).putInt(body.size()).put(body.toByteArray()).array());
  }

  @Override public Object invoke(Object proxy, java.lang.reflect.Method method, Object[] args) throws Exception {
    var request = RequestHeaderProto.newBuilder().setMethodName(method.getName()).setDeclaringClassProtocolName(protocol).setClientProtocolVersion(1);
    send(calls++, request.build(), (Message) args[1]);
    var response = new ByteArrayInputStream(in.readNBytes(in.readInt()));
    var header = RpcResponseHeaderProto.parseDelimitedFrom(response);
    if (header.hasExceptionClassName()) throw new ServiceException(new RemoteException(header.getExceptionClassName(), header.getErrorMsg()));
    return method.getReturnType().getMethod("parseDelimitedFrom", InputStream.class).invoke(null, response);
  }

  @Override public void close() throws IOException { socket.close(); }
}
