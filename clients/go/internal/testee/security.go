package main

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"os"

	kindred "github.com/kindred-db/kindred/clients/go"
)

// security returns the TLS options, using the file paths in environment variables. If KINDRED_CA is unset, the client
// uses plaintext.
func security() ([]kindred.Option, error) {
	ca := os.Getenv("KINDRED_CA")
	if ca == "" {
		return nil, nil
	}
	caPEM, err := os.ReadFile(ca)
	if err != nil {
		return nil, err
	}
	trusted := x509.NewCertPool()
	if !trusted.AppendCertsFromPEM(caPEM) {
		return nil, fmt.Errorf("%s contains no certificates", ca)
	}
	own, err := tls.LoadX509KeyPair(os.Getenv("KINDRED_CERT"), os.Getenv("KINDRED_KEY"))
	if err != nil {
		return nil, err
	}
	config := &tls.Config{RootCAs: trusted, Certificates: []tls.Certificate{own}, MinVersion: tls.VersionTLS12}
	return []kindred.Option{kindred.WithTLS(config)}, nil
}
