package client

import (
	"cmp"
	"context"
	"path"

	"redoubt/dfs"
	"redoubt/internal/protocol"
	"redoubt/internal/wire/hdfspb"
)

// unsupportedFileError returns the error for a file that this client cannot read or write.
func unsupportedFileError(op, path, reason string) error {
	return &dfs.Error{Op: op, Path: path, Kind: dfs.Unsupported, Msg: path + " can't be " + op + ": " + reason}
}

// checkCipherSupported returns an error if a file is encrypted with a cipher other than AES.
// Redoubt's NameNode creates no such files, but other NameNodes can.
func checkCipherSupported(op, path string, e *dfs.FileEncryption) error {
	if e != nil && (e.Suite != dfs.SuiteAES || e.Protocol != dfs.CryptoProtocol) {
		return unsupportedFileError(op, path,
			"it is in an encryption zone whose cipher this client does not know")
	}
	return nil
}

// checkCipherAndECPolicySupported rejects a file with an unsupported cipher or erasure coding
// policy.
func (c *Client) checkCipherAndECPolicySupported(op, path string, status *dfs.FileStatus) error {
	if status.ECPolicy == nil && status.Flags&dfs.FlagErasureCoded != 0 && status.Type == dfs.TypeFile {
		return unsupportedFileError(op, path, "it is erasure-coded, but the NameNode did not return the policy")
	}
	if _, err := c.newStripeLayout(op, path, status.ECPolicy); err != nil {
		return err
	}
	return checkCipherSupported(op, path, status.Encryption)
}

// checkSafeToOverwrite returns an error if the named file holds data and this client could not
// write its replacement. That happens if the erasure coding policy or the cipher is unsupported, or
// if the encryption key is inaccessible.
func (c *Client) checkSafeToOverwrite(ctx context.Context, name string) error {
	dir, err := c.Stat(ctx, path.Dir(name))
	if err != nil {
		return err
	}
	_, policyErr := c.newStripeLayout("overwritten", name, dir.ECPolicy)
	if policyErr == nil && dir.Flags&dfs.FlagEncrypted == 0 {
		return nil
	}

	old, err := c.Stat(ctx, name)
	if err != nil || old.Type != dfs.TypeFile || old.Length == 0 {
		return err
	}
	if err := cmp.Or(policyErr, checkCipherSupported("overwritten", name, old.Encryption)); err != nil {
		return err
	}
	_, err = c.newCipherForFile(ctx, old.Encryption)
	return err
}

// createFile sends the create RPC, first without the overwrite flag. If the file exists and
// overwrite is set, it calls checkSafeToOverwrite and retries with the flag. The check is needed
// because the NameNode deletes the old file before any new data is written.
func (c *Client) createFile(
	ctx context.Context, req *hdfspb.CreateRequest, overwrite bool,
) (*hdfspb.FileStatusResponse, error) {
	var resp hdfspb.FileStatusResponse
	err := c.names.callClientProtocol(ctx, "create", req, &resp)
	if !overwrite {
		return &resp, err
	}
	switch dfs.ErrorKind(err) {
	case dfs.AlreadyExists, dfs.BeingCreated, dfs.RecoveryInProgress:
	default:
		return &resp, err
	}

	if err := c.checkSafeToOverwrite(ctx, req.GetSrc()); err != nil {
		return nil, err
	}
	*req.CreateFlag |= protocol.CreateFlagOverwrite
	return &resp, c.names.callClientProtocol(ctx, "create", req, &resp)
}
