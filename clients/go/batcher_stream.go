package kindred

import (
	"context"
	"errors"
	"io"
	"runtime"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/durationpb"

	kindredv1 "github.com/kindred-db/kindred/clients/go/gen/kindred/v1"
)

const (
	// A stream accepts calls only briefly, so it never reaches a proxy's idle timeout or a node's maximum connection age,
	// and a load balancer can spread the streams over its nodes.
	batchStreamLifetime = time.Second
	// By default, nginx rejects a stream after 1 MB.
	batchStreamBytesMax  = 512 << 10
	batchMessageBytesMax = 32 << 10
	// batchedCallOverhead is an upper bound on the bytes of a call's ID, timeout and framing.
	batchedCallOverhead = 40
)

// A batchedCall is one attempt on a batchStream.
type batchedCall struct {
	stream *batchStream
	// encoded is the call's Operation message, without an ID or a timeout.
	encoded  []byte
	deadline time.Time

	sent      bool
	abandoned bool

	// done is closed after result or err is set.
	done   chan struct{}
	result *kindredv1.OperationResult
	err    error
}

// abandon gives up on the call, unless it has already finished. It also reports whether the call was sent.
func (call *batchedCall) abandon() (abandoned, sent bool) {
	s := call.stream
	s.batcher.mu.Lock()
	defer s.batcher.mu.Unlock()
	select {
	case <-call.done:
		return false, call.sent
	default:
	}
	call.abandoned = true
	s.awaited--
	s.cancelIfAbandoned()
	return true, call.sent
}

// A batchStream is one short-lived Pipeline stream on an endpoint's main channel. Unlike an opStream, it doesn't time
// out or retry its calls, because each call has a goroutine that does. batcher.mu guards its mutable fields.
type batchStream struct {
	batcher  *batcher
	token    string
	openedAt time.Time
	cancel   context.CancelFunc
	// wake signals the writer that calls were queued or that the stream was retired.
	wake chan struct{}

	queue  []*batchedCall
	sent   map[uint64]*batchedCall
	lastID uint64
	bytes  int
	// awaited counts the calls that are neither finished nor abandoned.
	awaited int
	// canceled is true if the client ended the stream, which is not a failure of the endpoint.
	canceled bool
}

type clientStream = grpc.BidiStreamingClient[kindredv1.PipelineRequest, kindredv1.PipelineResponse]

func newBatchStream(b *batcher, token string, now time.Time) *batchStream {
	// Every call times out before this deadline, which bounds the node's work even if a cancellation doesn't reach it.
	ctx, cancel := context.WithDeadline(context.Background(), time.Now().Add(b.options.timeout).Add(2*batchStreamLifetime))
	s := &batchStream{
		batcher: b, token: token, openedAt: now, cancel: cancel,
		wake: make(chan struct{}, 1), sent: make(map[uint64]*batchedCall),
	}
	go s.run(context.WithValue(ctx, fixedToken{}, token))
	return s
}

// add queues a call. The caller must hold batcher.mu.
func (s *batchStream) add(call *batchedCall) {
	s.batcher.pending++
	s.awaited++
	s.queue = append(s.queue, call)
	if s.bytes += len(call.encoded) + batchedCallOverhead; s.bytes >= batchStreamBytesMax {
		s.retire()
	}
	s.signal()
}

// retire makes later calls open a new stream. This stream finishes the calls that it has. The caller must hold
// batcher.mu.
func (s *batchStream) retire() {
	if s.batcher.stream == s {
		s.batcher.stream = nil
		s.signal()
		s.cancelIfAbandoned()
	}
}

// retireIfOld retires the stream if its lifetime is over. The caller must hold batcher.mu.
func (s *batchStream) retireIfOld(now time.Time) {
	if now.Sub(s.openedAt) >= batchStreamLifetime {
		s.retire()
	}
}

// cancelIfAbandoned cancels a retired stream that has only abandoned calls left. The node then drops the calls that it
// hasn't started, and they stop counting toward batchedCallsMax. The caller must hold batcher.mu.
func (s *batchStream) cancelIfAbandoned() {
	if s.batcher.stream != s && s.awaited == 0 && len(s.sent)+len(s.queue) > 0 {
		s.canceled = true
		s.cancel()
	}
}

func (s *batchStream) signal() {
	select {
	case s.wake <- struct{}{}:
	default:
	}
}

func (s *batchStream) run(ctx context.Context) {
	b := s.batcher
	defer s.cancel()
	lifetime := time.AfterFunc(batchStreamLifetime, func() {
		b.mu.Lock()
		defer b.mu.Unlock()
		s.retireIfOld(b.now())
	})
	defer lifetime.Stop()
	stream, err := b.kv.Pipeline(ctx)
	if err == nil {
		go s.write(stream)
		err = s.read(stream)
	}
	s.end(err)
}

// write sends queued calls until the stream is retired. If sending fails, gRPC ends the stream and read reports why.
func (s *batchStream) write(stream clientStream) {
	for {
		// Let goroutines that are already runnable add their calls. If there are none, this returns immediately.
		runtime.Gosched()
		operations, retired := s.take()
		switch {
		case len(operations) > 0:
			if stream.Send(&kindredv1.PipelineRequest{Operations: operations}) != nil {
				return
			}
		case retired:
			stream.CloseSend() // Always returns nil.
			return
		default:
			<-s.wake
		}
	}
}

// take dequeues the calls for the next message. From then on, they count as sent.
func (s *batchStream) take() (operations []*kindredv1.Operation, retired bool) {
	b := s.batcher
	b.mu.Lock()
	defer b.mu.Unlock()
	select {
	case <-s.wake:
	default:
	}
	now := time.Now()
	for bytes := 0; len(s.queue) > 0 && bytes < batchMessageBytesMax; s.queue = s.queue[1:] {
		call := s.queue[0]
		timeout := call.deadline.Sub(now)
		if call.abandoned || timeout <= 0 {
			b.pending--
			continue
		}
		s.lastID++
		s.sent[s.lastID], call.sent = call, true
		op := &kindredv1.Operation{Id: s.lastID, Timeout: durationpb.New(max(timeout, time.Millisecond))}
		// Unknown fields are copied to the wire as they are, so the request isn't encoded twice.
		op.ProtoReflect().SetUnknown(call.encoded)
		operations = append(operations, op)
		bytes += len(call.encoded) + batchedCallOverhead
	}
	return operations, b.stream != s
}

// read delivers results until the stream ends.
func (s *batchStream) read(stream clientStream) error {
	b := s.batcher
	for {
		response, err := stream.Recv()
		if err != nil {
			return err
		}
		b.mu.Lock()
		if len(response.GetResults()) > 0 {
			b.progressAt = b.now()
		}
		for _, result := range response.GetResults() {
			if call := s.sent[result.GetId()]; call != nil {
				delete(s.sent, result.GetId())
				s.finish(call, result, nil)
			}
		}
		s.cancelIfAbandoned()
		b.mu.Unlock()
	}
}

func (s *batchStream) finish(call *batchedCall, result *kindredv1.OperationResult, err error) {
	s.batcher.pending--
	if !call.abandoned {
		s.awaited--
	}
	call.result, call.err = result, err
	close(call.done)
}

// end completes the calls that have no result.
func (s *batchStream) end(err error) {
	b := s.batcher
	b.mu.Lock()
	defer b.mu.Unlock()
	if !s.canceled && (!errors.Is(err, io.EOF) || b.stream == s || len(s.sent) > 0) {
		b.pause()
	}
	s.retire()
	interrupted := errSendAlone
	switch f := failureOf(err, true); {
	case f.outcome() == OutcomeNotApplied: // The node rejected the stream, or returned every result before it drained.
	case f.code == codes.Canceled:
		interrupted = err
	default:
		// The stream's status may be about another call, so report it as a broken connection, which is retried.
		interrupted = status.Error(codes.Unavailable, "the stream that carried the call ended: "+f.message)
	}
	for _, call := range s.sent {
		s.finish(call, nil, interrupted)
	}
	for _, call := range s.queue {
		s.finish(call, nil, errSendAlone)
	}
	s.queue, s.sent = nil, nil
}
