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
func (k *KDC) findPrincipalKey(name types.PrincipalName, q *messages.KDCReqBody, notFoundCode int32) (keytab.Entry, error) {
	keys := keytabEntriesForPrincipal(k.currentKeytab(), name.PrincipalNameString())
	if len(keys) == 0 || q.Realm != k.cfg.Realm {
		return keytab.Entry{}, k.newKRBError(notFoundCode, "there is no principal %s@%s", name.PrincipalNameString(), q.Realm)
	}
	for _, typ := range q.EType {
		if i := slices.IndexFunc(keys, func(e keytab.Entry) bool { return e.Key.KeyType == typ }); i >= 0 {
			return keys[i], nil
		}
	}
	return keytab.Entry{}, k.newKRBError(errorcode.KDC_ERR_ETYPE_NOSUPP, "this KDC has only the types aes256-cts-hmac-sha1-96 and aes128-cts-hmac-sha1-96")
}

// handleASReq replies to an AS-REQ. Only the holder of the client's key can decrypt the reply.
func (k *KDC) handleASReq(q *messages.KDCReqBody) ([]byte, error) {
	clientKey, err := k.findPrincipalKey(q.CName, q, errorcode.KDC_ERR_C_PRINCIPAL_UNKNOWN)
	if err != nil {
		return nil, err
	}
	reply, err := k.issueInitialTicket(q)
	if err != nil {
		return nil, err
	}
	err = encryptKDCReply(&reply, msgtype.KRB_AS_REP, clientKey.Key, keyusage.AS_REP_ENCPART, int(clientKey.KVNO))
	if err != nil {
		return nil, err
	}
	return (&messages.ASRep{KDCRepFields: reply}).Marshal()
}

func (k *KDC) issueInitialTicket(q *messages.KDCReqBody) (messages.KDCRepFields, error) {
	now := time.Now().UTC().Truncate(time.Second)
	return k.issueTicket(q, &messages.EncTicketPart{CName: q.CName, AuthTime: now, EndTime: now.Add(k.cfg.Life), RenewTill: now.Add(7 * k.cfg.Life)})
}

// handleTGSReq replies to a TGS-REQ, which carries a ticket-granting ticket.
func (k *KDC) handleTGSReq(req *messages.TGSReq) ([]byte, error) {
	var apReq messages.APReq
	i := slices.IndexFunc(req.PAData, func(p types.PAData) bool { return p.PADataType == patype.PA_TGS_REQ })
	if i < 0 || apReq.Unmarshal(req.PAData[i].PADataValue) != nil || !apReq.Ticket.SName.Equal(k.tgsPrincipal()) {
		return nil, k.newKRBError(errorcode.KDC_ERR_PADATA_TYPE_NOSUPP, "the request has no ticket-granting ticket")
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
func (k *KDC) issueTicket(q *messages.KDCReqBody, from *messages.EncTicketPart) (reply messages.KDCRepFields, err error) {
	service, err := k.findPrincipalKey(q.SName, q, errorcode.KDC_ERR_S_PRINCIPAL_UNKNOWN)
	if err != nil {
		return reply, err
	}
	p := messages.EncKDCRepPart{
		Nonce:     q.Nonce,
		Flags:     types.NewKrbFlags(),
		LastReqs:  []messages.LastReq{{LRValue: from.AuthTime}},
		SRealm:    q.Realm,
		SName:     q.SName,
		AuthTime:  from.AuthTime,
		StartTime: time.Now().UTC().Truncate(time.Second),
		EndTime:   capRequestedTime(from.EndTime, q.Till),
	}
	for _, flag := range []int{flags.Forwardable, flags.Forwarded, flags.Proxiable, flags.Renewable} { // Java's client requires the ticket flags that it requested
		if types.IsFlagSet(&q.KDCOptions, flag) {
			types.SetFlag(&p.Flags, flag)
		}
	}
	if types.IsFlagSet(&p.Flags, flags.Renewable) {
		p.RenewTill = capRequestedTime(from.RenewTill, q.RTime)
	}
	reply = messages.KDCRepFields{PVNO: iana.PVNO, CRealm: q.Realm, CName: from.CName}
	reply.Ticket, p.Key, err = messages.NewTicket(
		from.CName,
		q.Realm,
		q.SName,
		q.Realm,
		p.Flags,
		k.currentKeytab(),
		service.Key.KeyType,
		int(service.KVNO),
		p.AuthTime,
		p.StartTime,
		p.EndTime,
		p.RenewTill,
	)
	reply.DecryptedEncPart = p
	return reply, err
}

// encryptKDCReply encrypts the part of a reply that holds the session key.
func encryptKDCReply(reply *messages.KDCRepFields, msgType int, key types.EncryptionKey, keyUsage uint32, keyVersion int) error {
	plaintext, err := reply.DecryptedEncPart.Marshal()
	if err != nil {
		return err
	}
	reply.MsgType = msgType
	if msgType == msgtype.KRB_TGS_REP {
		plaintext[0] += asnAppTag.EncTGSRepPart - asnAppTag.EncASRepPart // change the AS-REP tag, which gokrb5 always writes, to TGS-REP
	}
	reply.EncPart, err = crypto.GetEncryptedData(plaintext, key, keyUsage, keyVersion)
	return err
}

// TicketCache returns a ticket cache with a renewable ticket-granting ticket of a principal, as
// kinit would write it: MIT's format, version 4.
func (k *KDC) TicketCache(principal string) ([]byte, error) {
	k.Keytab(principal)
	q := messages.KDCReqBody{
		KDCOptions: types.NewKrbFlags(),
		CName:      types.NewPrincipalName(nametype.KRB_NT_PRINCIPAL, principal),
		Realm:      k.cfg.Realm,
		SName:      k.tgsPrincipal(),
		EType:      []int32{etypeID.AES256_CTS_HMAC_SHA1_96},
	}
	types.SetFlag(&q.KDCOptions, flags.Renewable)
	reply, err := k.issueInitialTicket(&q)
	if err != nil {
		return nil, err
	}
	ticket, err := reply.Ticket.Marshal()
	p, b := &reply.DecryptedEncPart, []byte{5, 4, 0, 0}
	number := func(n int64) { b = binary.BigEndian.AppendUint32(b, uint32(n)) }
	data := func(d []byte) {
		number(int64(len(d)))
		b = append(b, d...)
	}
	for _, name := range []types.PrincipalName{q.CName, q.CName, q.SName} { // write three principals: cache owner, ticket client, ticket service
		number(int64(name.NameType))
		number(int64(len(name.NameString)))
		for _, part := range append([]string{q.Realm}, name.NameString...) {
			data([]byte(part))
		}
	}
	b = binary.BigEndian.AppendUint16(b, uint16(p.Key.KeyType))
	data(p.Key.KeyValue)
	for _, t := range []time.Time{p.AuthTime, p.StartTime, p.EndTime, p.RenewTill} {
		number(t.Unix())
	}
	b = append(append(b, 0), p.Flags.Bytes...)
	number(0) // the ticket has no addresses
	number(0) // the ticket has no authorization data
	data(ticket)
	data(nil) // the credential has no second ticket
	return b, err
}
