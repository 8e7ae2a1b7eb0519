package webhdfs

import (
	"context"
	"encoding/hex"
	"errors"
	"io"
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strconv"

	"redoubt/client"
	"redoubt/dfs"
	"redoubt/internal/web"
	"redoubt/internal/wire/hdfsrpc"
)

// handleOpen sends a file or a range of it. It reads the first chunk before sending the status, so
// that an unreadable file yields an error instead of a truncated response.
func (re *request) handleOpen() error {
	ctx, stop := context.WithCancel(re.ctx)
	defer stop()
	file, err := re.client.Open(ctx, re.path)
	if err != nil {
		return err
	}
	defer file.Close()

	offset, length := re.args.getInt("offset"), file.Size()
	if offset > length {
		return hdfsrpc.NewException("java.io.EOFException", "Cannot seek after EOF")
	}
	length -= offset
	if re.args.hasParam("length") {
		length = min(length, re.args.getInt("length"))
	}

	buf := getPooledBuffer(false)
	defer buf.returnToPool()
	first := buf.bytes[:min(length, chunkSize)]
	if _, err := file.ReadAt(first, offset); err != nil {
		return err
	}

	re.setCommonHeaders(re.w.Header(), "application/octet-stream")
	re.w.Header().Set("Content-Length", strconv.FormatInt(length, 10))
	re.headerSent = true
	if re.r.Method == http.MethodHead || length == 0 {
		return nil
	}

	out := re.newDeadlineWriter()
	defer out.clearDeadline()
	if _, err := out.Write(first); err != nil || length <= chunkSize {
		return err
	}
	rest := &readAheadReader{f: file, off: offset + chunkSize, end: offset + length}
	return rest.copyTo(out, stop)
}

func (re *request) handleGetFileChecksum() error {
	sum, err := re.client.Checksum(re.ctx, re.path)
	if err != nil {
		return err
	}

	// Pad the checksum, because HDFS prints its whole 32-byte buffer.
	value := append(sum.Value, 0, 0, 0, 0)
	return re.replyJSON("FileChecksum", struct {
		Algorithm string `json:"algorithm"`
		Bytes     string `json:"bytes"`
		Length    int    `json:"length"`
	}{sum.Algorithm, hex.EncodeToString(value), len(sum.Value)})
}

func (re *request) handleCreate() error {
	flags := re.args.getEnumSet("createflag")
	if slices.Contains(flags, "APPEND") || slices.Contains(flags, "NEW_BLOCK") {
		return dfs.Errorf(dfs.Unsupported, "createflag %s is not supported: use op=APPEND",
			re.args.getString("createflag"))
	}

	opt := client.CreateOptions{
		Mode:        re.permissionParam("permission"),
		Unmasked:    re.permissionParam("unmaskedpermission"),
		Overwrite:   re.args.getBool("overwrite") || slices.Contains(flags, "OVERWRITE"),
		LazyPersist: slices.Contains(flags, "LAZY_PERSIST"),
		NoParents:   !re.args.getBool("createparent"),
		Replication: uint16(re.args.getInt("replication")),
		BlockSize:   re.args.getInt("blocksize"),
	}
	if err := re.createFileFromBody(opt); err != nil {
		return err
	}

	if re.h.Gateway {
		location := (&url.URL{Scheme: web.RequestScheme(re.r), Host: re.r.Host, Path: re.r.URL.Path}).String()
		re.w.Header().Set("Location", location)
		re.writeJSON(http.StatusCreated, map[string]string{"Location": location})
		return nil
	}

	location := url.URL{Scheme: "hdfs", Host: re.args.getString("namenoderpcaddress"), Path: re.path}
	// Validate the NameNode address, since it comes from the query and is echoed in the response.
	if !regexp.MustCompile(`^[A-Za-z0-9._:\[\]-]+$`).MatchString(location.Host) || len(location.Host) > 255 {
		location.Host = re.client.NameNodes()[0]
	}
	re.w.Header().Set("Location", location.String())
	re.writeEmptyResponse(http.StatusCreated)
	return nil
}

// createFileFromBody writes the request body to a new file. A body that is declared to be small is
// written in one step. Any other is a stream, whose writer expects the file to exist meanwhile.
func (re *request) createFileFromBody(opt client.CreateOptions) error {
	ctx := context.WithoutCancel(re.ctx)
	if n := re.r.ContentLength; n > 0 && n <= client.MaxSmallFile {
		body, err := io.ReadAll(bodyReader{re})
		if err != nil {
			// Create nothing: the client may have repeated the upload long ago, and a fragment
			// would replace that file.
			re.headerSent = true // the client is gone, so send no response
			return err
		}
		return re.client.WriteFile(ctx, re.path, body, opt)
	}

	file, err := re.client.Create(ctx, re.path, opt)
	if err != nil {
		return err
	}
	return re.copyBodyToFile(file)
}

func (re *request) handleAppend() error {
	file, err := re.client.Append(context.WithoutCancel(re.ctx), re.path, client.AppendOptions{})
	if err != nil {
		return err
	}
	return re.replyOK(re.copyBodyToFile(file))
}

// copyBodyToFile writes the request body to an HDFS file and closes the file. If the upload is cut
// short, the file keeps what has arrived, as in HDFS.
func (re *request) copyBodyToFile(file *client.Writer) error {
	buf := getPooledBuffer(false)
	defer buf.returnToPool()

	for {
		n, readErr := bodyReader{re}.Read(buf.bytes)
		if n > 0 {
			if _, err := file.Write(buf.bytes[:n]); err != nil {
				return errors.Join(err, file.Close())
			}
		}
		if readErr == io.EOF {
			return file.Close()
		}
		if readErr != nil {
			re.headerSent = true // the client is gone, so send no response
			return errors.Join(readErr, file.Close())
		}
	}
}

// redirectToSameGateway redirects a client to this same gateway, as HttpFS does for the first,
// bodiless step of an upload and for requests with the noredirect parameter.
func (re *request) redirectToSameGateway() error {
	var delegationToken *dfs.Token
	// Callers without a token authenticate again after the redirect.
	if re.caller.Auth != nil && re.args.hasParam("delegation") {
		delegationToken = re.caller.Auth.Token
	}

	to := url.URL{
		Scheme:   web.RequestScheme(re.r),
		Host:     re.r.Host,
		Path:     re.r.URL.Path,
		RawQuery: re.buildRedirectQuery(delegationToken),
	}
	if re.r.Method == http.MethodPut || re.r.Method == http.MethodPost {
		to.RawQuery += "&data=true"
	}
	return re.writeRedirect(to.String())
}
