package webhdfs

import (
	"net/http"
	"strconv"

	"redoubt/dfs"
	"redoubt/internal/plainjson"
	"redoubt/internal/web"
)

// illegalArgumentError returns an error that maps to Java's IllegalArgumentException.
func illegalArgumentError(format string, args ...any) error {
	return dfs.Errorf(dfs.RuntimeIllegal, format, args...)
}

// httpStatusForException returns the HTTP status for a Java exception class. HDFS decides by
// superclass, and most are IOExceptions, which map to 403.
func httpStatusForException(class string) int {
	switch class {
	case "java.io.FileNotFoundException":
		return http.StatusNotFound
	case "java.lang.IllegalArgumentException",
		"org.apache.hadoop.HadoopIllegalArgumentException",
		"org.apache.hadoop.fs.InvalidPathException",
		"java.lang.UnsupportedOperationException":
		return http.StatusBadRequest
	case "java.lang.IllegalStateException", "java.lang.NullPointerException":
		return http.StatusInternalServerError
	}
	return http.StatusForbidden
}

// remoteException is the JSON form of an error in WebHDFS.
type remoteException struct {
	Exception string `json:"exception"` // class name without the package
	Class     string `json:"javaClassName"`
	Message   string `json:"message"`
}

// pathExceptionSuffixes maps exceptions whose message is a path to the text that Java appends.
var pathExceptionSuffixes = map[string]string{
	"org.apache.hadoop.fs.PathIsNotEmptyDirectoryException": "Directory is not empty",
	"org.apache.hadoop.fs.PathIsNotDirectoryException":      "Is not a directory",
}

// writeJSON writes a JSON response.
func (re *request) writeJSON(status int, v any) {
	body, err := plainjson.Marshal(v)
	if err != nil { // marshaling cannot fail for the response types
		status, body = http.StatusInternalServerError, []byte("{}")
	}
	re.writeEncodedJSON(status, body)
}

func (re *request) writeEncodedJSON(status int, body []byte) {
	header := re.w.Header()
	re.setCommonHeaders(header, "application/json")
	header.Set("Content-Length", strconv.Itoa(len(body)))
	re.headerSent = true
	re.w.WriteHeader(status)
	_, _ = re.w.Write(body) // the write fails only if the client has disconnected
}

// setCommonHeaders sets the headers of every response. They keep browsers from rendering file
// contents as a page of this server.
func (re *request) setCommonHeaders(h http.Header, contentType string) {
	h.Set("Content-Type", contentType)
	h.Set("Cache-Control", "no-cache")
	h.Set("X-Content-Type-Options", "nosniff")
	h.Set("Content-Security-Policy", "default-src 'none'; sandbox")
}

// replyJSON responds with a JSON object that maps name to v, unless this NameNode is no longer
// active.
func (re *request) replyJSON(name string, v any) error {
	// Encode first, because confirmActive ends the turn.
	body, err := plainjson.Marshal(map[string]any{name: v})
	if err == nil {
		err = web.AdmitResponse(re.r, len(body))
	}
	if err == nil {
		err = re.confirmActive()
	}
	if err == nil {
		re.writeEncodedJSON(http.StatusOK, body)
	}
	return err
}

// replyBool responds with the boolean result of a write operation, or returns err if not nil.
func (re *request) replyBool(result bool, err error) error {
	if err == nil {
		re.writeJSON(http.StatusOK, map[string]bool{"boolean": result})
	}
	return err
}

// replyOK sends an empty 200 response if err is nil, and otherwise returns err.
func (re *request) replyOK(err error) error {
	if err != nil {
		return err
	}
	re.writeEmptyResponse(http.StatusOK)
	return nil
}

func (re *request) writeEmptyResponse(status int) {
	re.setCommonHeaders(re.w.Header(), "application/octet-stream")
	re.w.Header().Set("Content-Length", "0")
	re.headerSent = true
	re.w.WriteHeader(status)
}
