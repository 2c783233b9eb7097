package kindred

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/metadata"

	kindredv1 "github.com/kindred-db/kindred/clients/go/gen/kindred/v1"
)

// hang starts a batched put that gets no result. The returned function cancels the put and waits for it to return.
func (n *batchingNode) hang(t *testing.T, c *Client) (abandon func()) {
	ctx, cancel := context.WithCancel(t.Context())
	before, returned := len(n.batched()), make(chan error, 1)
	go func() {
		_, err := c.Put(ctx, "b", "hang", Value{})
		returned <- err
	}()
	waitUntil(t, "the slow put arrives", func() bool { return len(n.batched()) > before })
	return func() {
		cancel()
		if err := <-returned; !errors.Is(err, ErrOutcomeUnknown) {
			t.Errorf("the canceled put returned %v", err)
		}
	}
}

// batches makes a put and reports whether it was batched.
func (n *batchingNode) batches(t *testing.T, c *Client) bool {
	before := len(n.batched())
	mustPut(t.Context(), t, c, "k", 1)
	return len(n.batched()) > before
}

func (b *batcher) current() (stream *callStream, pending int) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.stream, b.pending
}

func TestBatchingStopsWhileNoResultsArrive(t *testing.T) {
	n := startBatchingNode(t)
	c, b := busyClient(t, n.fakeNode)
	defer n.hang(t, c)()
	for range 3 {
		b.advance(batchingStall)
		if !n.batches(t, c) {
			t.Fatal("one slow call stopped batching while other results were arriving")
		}
	}
	for _, wait := range []time.Duration{batchingStall + 1, batchStreamLifetime} {
		b.advance(wait)
		if n.batches(t, c) {
			t.Errorf("a put was batched after %v without results", wait)
		}
	}
}

func TestBatchingCancelsARetiredStreamOfAbandonedCalls(t *testing.T) {
	for _, last := range []string{"retirement", "abandonment"} {
		t.Run(last, func(t *testing.T) {
			n := startBatchingNode(t)
			// The stream's deadline must not be what ends it.
			c, b := busyClient(t, n.fakeNode, WithTimeout(time.Hour))
			abandonFirst, abandonSecond := n.hang(t, c), n.hang(t, c)
			s, _ := b.current()
			retire := func() {
				b.mu.Lock()
				defer b.mu.Unlock()
				s.retire()
			}
			steps := []func(){abandonFirst, abandonSecond, retire}
			if last == "abandonment" {
				steps = []func(){retire, abandonFirst, abandonSecond}
			}
			for _, step := range steps {
				b.mu.Lock()
				if s.canceled {
					t.Error("the stream was canceled too early")
				}
				b.mu.Unlock()
				step()
			}
			waitUntil(t, "the stream ends", func() bool {
				_, pending := b.current()
				return pending == 0 && n.streamsOpen.Load() == 0
			})
			b.advance(2 * batchingStall)
			if !n.batches(t, c) {
				t.Error("canceling the stream paused batching")
			}
		})
	}
}

func TestBatchingAddsNoCallToAnOldStream(t *testing.T) {
	n := startBatchingNode(t)
	c, b := busyClient(t, n.fakeNode)
	mustPut(t.Context(), t, c, "k", 1)
	first, _ := b.current()
	b.advance(batchStreamLifetime)
	mustPut(t.Context(), t, c, "k", 1)
	if second, _ := b.current(); second == nil || second == first {
		t.Error("the second put didn't open a new stream")
	}
}

func TestBatchingPrefersAResultToCancellation(t *testing.T) {
	_, b := busyClient(t, startBatchingNode(t).fakeNode)
	ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
	call := b.submit(ctx, &kindredv1.Operation{Op: &kindredv1.Operation_Put{Put: new(kindredv1.PutRequest)}})
	<-call.done
	cancel()
	// A select statement chooses randomly among the cases that are ready.
	for range 100 {
		if result, _, err := b.wait(ctx, call); err != nil || result.GetPut() == nil {
			t.Fatalf("the finished call returned %v, %v", result, err)
		}
	}
}

func TestBatchingRejectsAResultOfTheWrongType(t *testing.T) {
	for _, key := range []string{"empty", "mismatch"} {
		n := startBatchingNode(t)
		c, _ := busyClient(t, n.fakeNode, WithBatching(true), WithAttempts(1))
		if _, err := c.Put(t.Context(), "b", key, Value{}); !errors.Is(err, ErrOutcomeUnknown) {
			t.Errorf("%s: the put returned %v", key, err)
		}
		if n.batches(t, c) {
			t.Errorf("%s: batching continued", key)
		}
		c, _ = busyClient(t, n.fakeNode)
		if _, err := c.Get(t.Context(), "b", key); err != nil || len(requests[*kindredv1.GetRequest](n.fakeNode)) != 1 {
			t.Errorf("%s: the get was not retried, or failed with %v", key, err)
		}
	}
}

func TestBatchingOpensAStreamWithTheTokenOfItsFirstCall(t *testing.T) {
	// Borrow httptest's certificate for 127.0.0.1.
	web := httptest.NewTLSServer(nil)
	defer web.Close()
	var reads atomic.Int32
	var received atomic.Value
	n := new(batchingNode)
	n.fakeNode = startNode(t, func(f *fakeNode) {
		f.serverOptions = []grpc.ServerOption{grpc.Creds(credentials.NewServerTLSFromCert(&web.TLS.Certificates[0]))}
		f.onPipeline = func(stream pipelineStream) error {
			received.Store(strings.Join(metadata.ValueFromIncomingContext(stream.Context(), "authorization"), ","))
			return n.serve(stream)
		}
	})
	trusted := x509.NewCertPool()
	trusted.AddCert(web.Certificate())
	c, b := busyClient(t, n.fakeNode, WithTLS(&tls.Config{RootCAs: trusted}),
		WithTokenSource(func() string { return fmt.Sprint(reads.Add(1)) }))
	mustPut(t.Context(), t, c, "k", 1)
	if s, _ := b.current(); received.Load() != "Bearer "+s.token {
		t.Errorf("the stream for token %s sent %q", s.token, received.Load())
	}
}

func TestBatchingPausesAfterALargeResponseToAWrite(t *testing.T) {
	large, yes := strings.Repeat("x", batchedResponseBytesMax), true
	register := &kindredv1.MergedValue{Assign: &kindredv1.Value{Data: []byte(large)}}
	for name, c := range map[string]struct {
		result *kindredv1.OperationResult
		call   func(context.Context, *batchingClient) error
	}{
		"put": {
			&kindredv1.OperationResult{Result: &kindredv1.OperationResult_Put{Put: &kindredv1.PutResponse{Current: found("c", large)}}},
			func(ctx context.Context, kv *batchingClient) error {
				_, err := kv.Put(ctx, &kindredv1.PutRequest{ReturnCurrent: &yes})
				return err
			},
		},
		"delete": {
			&kindredv1.OperationResult{Result: &kindredv1.OperationResult_Delete{Delete: &kindredv1.DeleteResponse{Current: found("c", large)}}},
			func(ctx context.Context, kv *batchingClient) error {
				_, err := kv.Delete(ctx, &kindredv1.DeleteRequest{ReturnCurrent: &yes})
				return err
			},
		},
		"update": {
			&kindredv1.OperationResult{Result: &kindredv1.OperationResult_Update{Update: &kindredv1.UpdateResponse{Value: register}}},
			func(ctx context.Context, kv *batchingClient) error {
				_, err := kv.Update(ctx, new(kindredv1.UpdateRequest))
				return err
			},
		},
	} {
		n := startNode(t, func(n *fakeNode) {
			n.onUpdate = script[*kindredv1.UpdateRequest](t, returns(new(kindredv1.UpdateResponse)))
			n.onPipeline = echoing(n, func(*kindredv1.Operation) *kindredv1.OperationResult {
				return &kindredv1.OperationResult{Result: c.result.GetResult()}
			})
		})
		_, b := busyClient(t, n)
		ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
		for _, want := range []bool{true, false} {
			kv := &batchingClient{KeyValueServiceClient: b.kv, batcher: b}
			if err := c.call(ctx, kv); err != nil || kv.sent != want {
				t.Errorf("%s: batched = %v, want %v, with error %v", name, kv.sent, want, err)
			}
		}
		cancel()
	}
}
