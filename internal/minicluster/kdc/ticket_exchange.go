package kdc

import (
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/oiweiwei/gokrb5.fork/v9/crypto"
	"github.com/oiweiwei/gokrb5.fork/v9/iana"
	"github.com/oiweiwei/gokrb5.fork/v9/iana/asnAppTag"
	"github.com/oiweiwei/gokrb5.fork/v9/iana/errorcode"
	"github.com/oiweiwei/gokrb5.fork/v9/iana/etypeID"
	"github.com/oiweiwei/gokrb5.fork/v9/iana/flags"
	"github.com/oiweiwei/gokrb5.fork/v9/iana/keyusage"
	"github.com/oiweiwei/gokrb5.fork/v9/iana/msgtype"
	"github.com/oiweiwei/gokrb5.fork/v9/iana/nametype"
	"github.com/oiweiwei/gokrb5.fork/v9/iana/patype"
	"github.com/oiweiwei/gokrb5.fork/v9/keytab"
	"github.com/oiweiwei/gokrb5.fork/v9/messages"
	"github.com/oiweiwei/gokrb5.fork/v9/types"
)

// handleRequest returns the encoded reply to an AS-REQ or TGS-REQ, or a KRB-ERROR message.
func (k *KDC) handleRequest(request []byte) (reply []byte) {
	err := errors.New("the request is corrupt")
	defer func() {
		if recover() == nil && err == nil { // gokrb5 panics on some malformed messages
			return
		}
		refusal := k.newKRBError(errorcode.KRB_ERR_GENERIC, "%v", err)
		errors.As(err, &refusal)
		reply, _ = refusal.Marshal() // Marshal cannot fail: all fields are set
	}()

	var login messages.ASReq
	var grant messages.TGSReq
	if login.Unmarshal(request) == nil {
		reply, err = k.handleASReq(&login.ReqBody)
	} else if grant.Unmarshal(request) == nil {
		reply, err = k.handleTGSReq(&grant)
	}
	return reply
}

func (k *KDC) newKRBError(code int32, format string, args ...any) messages.KRBError {
	return messages.NewKRBError(k.tgsPrincipal(), k.cfg.Realm, code, fmt.Sprintf(format, args...))
}

func (k *KDC) tgsPrincipal() types.PrincipalName {
	return types.NewPrincipalName(nametype.KRB_NT_SRV_INST, "krbtgt/"+k.cfg.Realm)
}

// findPrincipalKey returns the principal's first key of an encryption type that the client
// supports.
func (k *KDC) findPrincipalKey(
	name types.PrincipalName, req *messages.KDCReqBody, notFoundCode int32,
) (keytab.Entry, error) {
	keys := keytabEntriesForPrincipal(k.currentKeytab(), name.PrincipalNameString())
	if len(keys) == 0 || req.Realm != k.cfg.Realm {
		return keytab.Entry{}, k.newKRBError(notFoundCode, "there is no principal %s@%s",
			name.PrincipalNameString(), req.Realm)
	}

	for _, typ := range req.EType {
		if i := slices.IndexFunc(keys, func(e keytab.Entry) bool { return e.Key.KeyType == typ }); i >= 0 {
			return keys[i], nil
		}
	}
	return keytab.Entry{}, k.newKRBError(errorcode.KDC_ERR_ETYPE_NOSUPP,
		"this KDC has only the types aes256-cts-hmac-sha1-96 and aes128-cts-hmac-sha1-96")
}

// handleASReq replies to an AS-REQ. Only the holder of the client's key can decrypt the reply.
func (k *KDC) handleASReq(req *messages.KDCReqBody) ([]byte, error) {
	clientKey, err := k.findPrincipalKey(req.CName, req, errorcode.KDC_ERR_C_PRINCIPAL_UNKNOWN)
	if err != nil {
		return nil, err
	}

	reply, err := k.issueInitialTicket(req)
	if err != nil {
		return nil, err
	}

	keyVersion := int(clientKey.KVNO)
	err = encryptKDCReply(&reply, msgtype.KRB_AS_REP, clientKey.Key, keyusage.AS_REP_ENCPART, keyVersion)
	if err != nil {
		return nil, err
	}
	return (&messages.ASRep{KDCRepFields: reply}).Marshal()
}

func (k *KDC) issueInitialTicket(req *messages.KDCReqBody) (messages.KDCRepFields, error) {
	now := time.Now().UTC().Truncate(time.Second)
	return k.issueTicket(req, &messages.EncTicketPart{
		CName:     req.CName,
		AuthTime:  now,
		EndTime:   now.Add(k.cfg.Life),
		RenewTill: now.Add(7 * k.cfg.Life),
	})
}

// handleTGSReq replies to a TGS-REQ, which carries a ticket-granting ticket.
func (k *KDC) handleTGSReq(req *messages.TGSReq) ([]byte, error) {
	var apReq messages.APReq
	i := slices.IndexFunc(req.PAData, func(p types.PAData) bool { return p.PADataType == patype.PA_TGS_REQ })
	hasTGT := i >= 0 &&
		apReq.Unmarshal(req.PAData[i].PADataValue) == nil &&
		apReq.Ticket.SName.Equal(k.tgsPrincipal())
	if !hasTGT {
		return nil, k.newKRBError(errorcode.KDC_ERR_PADATA_TYPE_NOSUPP,
			"the request has no ticket-granting ticket")
	}
	if _, err := apReq.Verify(k.currentKeytab(), 5*time.Minute, types.HostAddress{}, nil); err != nil {
		return nil, err
	}
	tgt := apReq.Ticket.DecryptedEncPart
	if time.Now().After(tgt.EndTime) {
		return nil, k.newKRBError(errorcode.KRB_AP_ERR_TKT_EXPIRED, "the ticket has expired")
	}

	if types.IsFlagSet(&req.ReqBody.KDCOptions, flags.Renew) {
		tgt.EndTime = capRequestedTime(time.Now().UTC().Add(k.cfg.Life), tgt.RenewTill)
	}
	reply, err := k.issueTicket(&req.ReqBody, &tgt)
	if err != nil {
		return nil, err
	}

	key, usage := tgt.Key, uint32(keyusage.TGS_REP_ENCPART_SESSION_KEY)
	if subKey := apReq.Authenticator.SubKey; len(subKey.KeyValue) > 0 {
		key, usage = subKey, keyusage.TGS_REP_ENCPART_AUTHENTICATOR_SUB_KEY
	}
	if err := encryptKDCReply(&reply, msgtype.KRB_TGS_REP, key, usage, 0); err != nil {
		return nil, err
	}
	return (&messages.TGSRep{KDCRepFields: reply}).Marshal()
}

// capRequestedTime returns the earlier of limit and requested, or limit if requested is unset.
func capRequestedTime(limit, requested time.Time) time.Time {
	if requested.Unix() > 0 && requested.Before(limit) {
		return requested
	}
	return limit
}

// issueTicket derives a ticket from an existing one, with the same client and no later expiry.
func (k *KDC) issueTicket(
	req *messages.KDCReqBody, from *messages.EncTicketPart,
) (reply messages.KDCRepFields, err error) {
	service, err := k.findPrincipalKey(req.SName, req, errorcode.KDC_ERR_S_PRINCIPAL_UNKNOWN)
	if err != nil {
		return reply, err
	}

	encPart := messages.EncKDCRepPart{
		Nonce:     req.Nonce,
		Flags:     types.NewKrbFlags(),
		LastReqs:  []messages.LastReq{{LRValue: from.AuthTime}},
		SRealm:    req.Realm,
		SName:     req.SName,
		AuthTime:  from.AuthTime,
		StartTime: time.Now().UTC().Truncate(time.Second),
		EndTime:   capRequestedTime(from.EndTime, req.Till),
	}

	// Java's client requires the ticket flags that it requested.
	for _, flag := range []int{flags.Forwardable, flags.Forwarded, flags.Proxiable, flags.Renewable} {
		if types.IsFlagSet(&req.KDCOptions, flag) {
			types.SetFlag(&encPart.Flags, flag)
		}
	}
	if types.IsFlagSet(&encPart.Flags, flags.Renewable) {
		encPart.RenewTill = capRequestedTime(from.RenewTill, req.RTime)
	}

	reply = messages.KDCRepFields{PVNO: iana.PVNO, CRealm: req.Realm, CName: from.CName}
	reply.Ticket, encPart.Key, err = messages.NewTicket(
		from.CName,
		req.Realm,
		req.SName,
		req.Realm,
		encPart.Flags,
		k.currentKeytab(),
		service.Key.KeyType,
		int(service.KVNO),
		encPart.AuthTime,
		encPart.StartTime,
		encPart.EndTime,
		encPart.RenewTill,
	)
	reply.DecryptedEncPart = encPart
	return reply, err
}

// encryptKDCReply encrypts the part of a reply that holds the session key.
func encryptKDCReply(
	reply *messages.KDCRepFields, msgType int, key types.EncryptionKey, keyUsage uint32, keyVersion int,
) error {
	plaintext, err := reply.DecryptedEncPart.Marshal()
	if err != nil {
		return err
	}

	reply.MsgType = msgType
	if msgType == msgtype.KRB_TGS_REP {
		// Change the AS-REP tag, which gokrb5 always writes, to TGS-REP.
		plaintext[0] += asnAppTag.EncTGSRepPart - asnAppTag.EncASRepPart
	}
	reply.EncPart, err = crypto.GetEncryptedData(plaintext, key, keyUsage, keyVersion)
	return err
}

// TicketCache returns a ticket cache with a renewable ticket-granting ticket of a principal, as
// kinit would write it: MIT's format, version 4.
func (k *KDC) TicketCache(principal string) ([]byte, error) {
	k.Keytab(principal)
	req := messages.KDCReqBody{
		KDCOptions: types.NewKrbFlags(),
		CName:      types.NewPrincipalName(nametype.KRB_NT_PRINCIPAL, principal),
		Realm:      k.cfg.Realm,
		SName:      k.tgsPrincipal(),
		EType:      []int32{etypeID.AES256_CTS_HMAC_SHA1_96},
	}
	types.SetFlag(&req.KDCOptions, flags.Renewable)
	reply, err := k.issueInitialTicket(&req)
	if err != nil {
		return nil, err
	}

	ticket, err := reply.Ticket.Marshal()
	encPart := &reply.DecryptedEncPart

	cache := []byte{5, 4, 0, 0} // the format version, and the length of an empty header
	putNumber := func(n int64) { cache = binary.BigEndian.AppendUint32(cache, uint32(n)) }
	putBytes := func(d []byte) {
		putNumber(int64(len(d)))
		cache = append(cache, d...)
	}

	// Write three principals: the cache's owner, the ticket's client and the ticket's service.
	for _, name := range []types.PrincipalName{req.CName, req.CName, req.SName} {
		putNumber(int64(name.NameType))
		putNumber(int64(len(name.NameString)))
		for _, part := range append([]string{req.Realm}, name.NameString...) {
			putBytes([]byte(part))
		}
	}

	cache = binary.BigEndian.AppendUint16(cache, uint16(encPart.Key.KeyType))
	putBytes(encPart.Key.KeyValue)
	times := []time.Time{encPart.AuthTime, encPart.StartTime, encPart.EndTime, encPart.RenewTill}
	for _, t := range times {
		putNumber(t.Unix())
	}
	cache = append(append(cache, 0), encPart.Flags.Bytes...)
	putNumber(0) // the ticket has no addresses
	putNumber(0) // the ticket has no authorization data
	putBytes(ticket)
	putBytes(nil) // the credential has no second ticket
	return cache, err
}
