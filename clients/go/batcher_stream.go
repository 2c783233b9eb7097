package kindred

// A batcher's streams are short-lived, and use the endpoint's main channel.

import (
	"context"
	"errors"
	"io"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

const (
	// A stream accepts calls only briefly, so it never reaches a proxy's idle timeout or a node's maximum connection age,
	// and a load balancer can spread the streams over its nodes.
	batchStreamLifetime = time.Second
	// By default, nginx rejects a stream after 1 MB.
	batchStreamBytesMax  = 512 << 10
	batchMessageBytesMax = 32 << 10
)

// openStream starts the stream for the next calls. The caller must hold b.mu.
func (b *batcher) openStream(token string) {
	// Every call times out before this deadline, which bounds the node's work even if a cancellation doesn't reach it.
	ctx, cancel := context.WithDeadline(context.Background(), time.Now().Add(b.options.timeout).Add(2*batchStreamLifetime))
	s := b.open(token, cancel)
	go func() {
		lifetime := time.AfterFunc(batchStreamLifetime, func() {
			b.mu.Lock()
			defer b.mu.Unlock()
			b.retireIfOld(b.now())
		})
		defer lifetime.Stop()
		b.streamEnded(s, s.serve(ctx, b.kv))
	}()
}

// retireIfOld retires the current stream if its lifetime is over. The caller must hold b.mu.
func (b *batcher) retireIfOld(now time.Time) {
	if b.stream != nil && now.Sub(b.stream.openedAt) >= batchStreamLifetime {
		b.stream.retire()
	}
}

// streamEnded completes the calls that have no result, and pauses batching if the stream failed.
func (b *batcher) streamEnded(s *callStream, err error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if !s.canceled && (!errors.Is(err, io.EOF) || b.stream == s || len(s.sent) > 0) {
		b.pause()
	}
	interrupted := errSendAlone
	switch f := failureOf(err, true); {
	case f.outcome() == OutcomeNotApplied: // The node rejected the stream, or returned every result before it drained.
	case f.code == codes.Canceled:
		interrupted = err
	default:
		// The stream's status may be about another call, so report it as a broken connection, which is retried.
		interrupted = status.Error(codes.Unavailable, "the stream that carried the call ended: "+f.message)
	}
	s.end(interrupted, errSendAlone)
}
