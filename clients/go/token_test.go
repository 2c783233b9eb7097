package kindred

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"net/http/httptest"
	"slices"
	"sync/atomic"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/metadata"

	kindredv1 "github.com/kindred-db/kindred/clients/go/gen/kindred/v1"
)

// TestRenewedToken revokes tokens while a client is running, first with a replacement token available and then without.
func TestRenewedToken(t *testing.T) {
	// Borrow httptest's certificate for 127.0.0.1.
	web := httptest.NewTLSServer(nil)
	defer web.Close()
	var valid, token atomic.Value
	renew := func(next string) {
		valid.Store(next)
		token.Store(next)
	}
	renew("first")
	isKnown := func(ctx context.Context) bool {
		md, _ := metadata.FromIncomingContext(ctx)
		return slices.Equal(md.Get("authorization"), []string{"Bearer " + valid.Load().(string)})
	}
	n := startNode(t, func(n *fakeNode) {
		n.serverOptions = []grpc.ServerOption{grpc.Creds(credentials.NewServerTLSFromCert(&web.TLS.Certificates[0]))}
		n.onGet = func(ctx context.Context, _ *kindredv1.GetRequest) (*kindredv1.GetResponse, error) {
			if !isKnown(ctx) {
				return nil, failing(codes.Unauthenticated, notApplied(ReasonUnspecified))
			}
			return absent("c"), nil
		}
		n.onPipeline = func(stream pipelineStream) error {
			return echoing(n, func(op *kindredv1.Operation) *kindredv1.OperationResult {
				if !isKnown(stream.Context()) {
					return itemFailed(codes.Unauthenticated, notApplied(ReasonUnspecified))
				}
				return done(op)
			})(stream)
		}
	})
	trusted := x509.NewCertPool()
	trusted.AddCert(web.Certificate())
	c := dialNodes(t, []*fakeNode{n}, WithTLS(&tls.Config{RootCAs: trusted}),
		WithTokenSource(func() string { return token.Load().(string) }))
	p := c.Pipeline()
	for _, next := range []string{"first", "second", "third"} {
		renew(next)
		if _, err := c.Get(t.Context(), "", "k"); err != nil {
			t.Fatal(next, err)
		}
		var gets []*Future[GetResult]
		for range 100 {
			gets = append(gets, p.Get(t.Context(), "", "k"))
		}
		for _, get := range gets {
			if _, err := get.Result(); err != nil {
				t.Fatal(next, err)
			}
		}
	}
	valid.Store("fourth")
	_, err := p.Get(t.Context(), "", "k").Result()
	if e := asError(t, err); e.Code != codes.Unauthenticated || e.Attempts != 1 {
		t.Errorf("token that was not renewed: %+v", e)
	}
	if err := p.Close(); err != nil {
		t.Fatal(err)
	}
}
