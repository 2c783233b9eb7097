package kindred

import (
	"errors"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"

	kindredv1 "github.com/kindred-db/kindred/clients/go/gen/kindred/v1"
)

func TestPutManyReportsTheOutcomeOfEachKey(t *testing.T) {
	n := startNode(t, func(n *fakeNode) {
		n.onBatchWrite = func(r *kindredv1.BatchWriteRequest, stream grpc.ServerStreamingServer[kindredv1.BatchWriteResponse]) error {
			if string(r.Mutations[0].GetPut().GetKey().GetKey()) == "b" {
				return failing(codes.InvalidArgument, notApplied(ReasonTooLarge))
			}
			return stream.Send(&kindredv1.BatchWriteResponse{Result: &kindredv1.BatchWriteResponse_Put{Put: written(1)}})
		}
	})
	bucket := NewBucket[[]byte](dialNodes(t, []*fakeNode{n}), "b").WithCodec(BytesCodec())
	entries := []KeyValue[[]byte]{{"a", nil}, {"b", make([]byte, writeManyBytesMax)}, {"c", nil}}
	for skipped, want := range []Outcome{OutcomeUnknown, OutcomeNotApplied} {
		err := bucket.PutMany(t.Context(), entries[skipped:])
		many, ok := errors.AsType[*WriteManyError](err)
		if !ok || !errors.Is(err, ErrTooLarge) || asError(t, errors.Unwrap(err)).Outcome != want {
			t.Fatalf("got %v", err)
		}
		if safe := asError(t, errors.Unwrap(err)).SafeToRetry; safe != (want == OutcomeNotApplied) {
			t.Errorf("SafeToRetry is %v for the outcome %v", safe, want)
		}
		if f := many.Failed; len(f) != 2 || f["b"].Outcome != OutcomeNotApplied || f["c"].Code != codes.Aborted {
			t.Errorf("the failed keys are %v", f)
		}
	}
}

func TestWriteManyRejectsMistakesWithoutSending(t *testing.T) {
	n := startNode(t, func(*fakeNode) {})
	bucket := NewBucket[string](dialNodes(t, []*fakeNode{n}), "b").WithCodec(TextCodec())
	entries := []KeyValue[string]{{"a", "text"}}
	for name, err := range map[string]error{
		"invalid text":       bucket.PutMany(t.Context(), append(entries, KeyValue[string]{"b", "\xff"})),
		"TTL without a unit": bucket.PutMany(t.Context(), entries, WithTTL(60)),
		"shared request ID":  bucket.DeleteMany(t.Context(), []string{"a", "b"}, WithRequestID(NewRequestID())),
	} {
		if err == nil || len(requests[*kindredv1.BatchWriteRequest](n)) > 0 {
			t.Errorf("%s: got %v", name, err)
		}
	}
}
