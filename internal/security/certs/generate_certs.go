package certs

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"errors"
	"net"
	"time"

	"software.sslmate.com/src/go-pkcs12"
)

// Names of the files that GenerateTestFiles returns.
const (
	AuthorityFile   = "ca.pem"
	CertificateFile = "certificate.pem"
	KeyFile         = "key.pem"        // the private key; must be kept secret
	KeyStoreFile    = "keystore.p12"   // private key and certificate for Java; must be kept secret
	TrustStoreFile  = "truststore.p12" // the CA certificate for Java
)

// StorePassword is the well-known password of the generated key and trust stores.
const StorePassword = "changeit"

// GenerateTestFiles creates a CA and one certificate for both servers and clients, and returns the
// file contents by name. The certificate names the given hosts, is backdated by an hour, and
// expires after the given lifetime. The CA's key is discarded, so it cannot sign anything else.
func GenerateTestFiles(hosts []string, lifetime time.Duration) (map[string][]byte, error) {
	now := time.Now()
	ca := &x509.Certificate{
		Subject:               pkix.Name{CommonName: "Redoubt test authority " + rand.Text()[:8]},
		NotBefore:             now.Add(-time.Hour),
		NotAfter:              now.Add(lifetime),
		IsCA:                  true,
		BasicConstraintsValid: true,
		KeyUsage:              x509.KeyUsageCertSign,
	}

	leaf := &x509.Certificate{
		Subject:               pkix.Name{CommonName: hosts[0]},
		NotBefore:             ca.NotBefore,
		NotAfter:              ca.NotAfter,
		BasicConstraintsValid: true,
		KeyUsage:              x509.KeyUsageDigitalSignature,
		ExtKeyUsage:           []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth},
	}
	for _, host := range hosts {
		if ip := net.ParseIP(host); ip != nil {
			leaf.IPAddresses = append(leaf.IPAddresses, ip)
		} else {
			leaf.DNSNames = append(leaf.DNSNames, host)
		}
	}

	ca, caKey, err := issueCertificate(ca, ca, nil)
	if err != nil {
		return nil, err
	}
	leaf, key, err := issueCertificate(leaf, ca, caKey)
	if err != nil {
		return nil, err
	}

	// The stores' encryption is weak, but all Java versions read it, and the password is public.
	encoder := pkcs12.LegacyDES.WithIterations(1)
	keyDER, keyErr := x509.MarshalPKCS8PrivateKey(key)
	keyStore, keyStoreErr := encoder.Encode(key, leaf, []*x509.Certificate{ca}, StorePassword)
	trustStore, trustStoreErr := encoder.EncodeTrustStore([]*x509.Certificate{ca}, StorePassword)
	return map[string][]byte{
		AuthorityFile:   encodeCertificatePEM(ca.Raw),
		CertificateFile: encodeCertificatePEM(leaf.Raw),
		KeyFile:         encodeKeyPEM(keyDER),
		KeyStoreFile:    keyStore,
		TrustStoreFile:  trustStore,
	}, errors.Join(keyErr, keyStoreErr, trustStoreErr)
}

// issueCertificate generates a key and its certificate, which is self-signed if parentKey is nil.
func issueCertificate(
	template, parent *x509.Certificate, parentKey *ecdsa.PrivateKey,
) (*x509.Certificate, *ecdsa.PrivateKey, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, nil, err
	}
	if parentKey == nil {
		parentKey = key
	}

	der, err := x509.CreateCertificate(rand.Reader, template, parent, &key.PublicKey, parentKey)
	if err != nil {
		return nil, nil, err
	}
	cert, err := x509.ParseCertificate(der)
	return cert, key, err
}
