package node

import (
	"crypto/tls"

	"redoubt/client"
)

// ClientSecurity returns the RPC and data transfer protection for the clients with which a server
// serves WebHDFS. It never includes the server's own Kerberos login. s may be nil.
func (s *Security) ClientSecurity() client.SecurityConfig {
	if s == nil {
		return client.SecurityConfig{}
	}
	return client.SecurityConfig{
		RPC:       s.RPC.Levels,
		Data:      s.Data,
		NameNodes: s.NameNodes,
		DataNodes: s.DataNodes,
	}
}

// ClientKeys returns the KMS settings for those clients. With Kerberos, they use the server's login
// to impersonate the requesting user at the KMS. s may be nil.
func (s *Security) ClientKeys(kmsTLS func() (*tls.Config, error)) client.KeyConfig {
	keys := client.KeyConfig{TLS: kmsTLS}
	if s != nil {
		keys.Proxy = (*client.Login)(s.Login)
	}
	return keys
}
