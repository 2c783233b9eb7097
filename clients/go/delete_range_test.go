package kindred

import (
	"context"
	"errors"
	"net"
	"sync/atomic"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	kindredv1 "github.com/kindred-db/kindred/clients/go/gen/kindred/v1"
)

// A deletingNode rejects the first calls to StartDelete with the given errors, and then runs a scripted deletion.
type deletingNode struct {
	kindredv1.UnimplementedOperationServiceServer
	rejections      []error
	poll            func() *kindredv1.LongRunning
	starts, cancels atomic.Int32
	local           bool // Whether the client asks for a local deletion.
}

func (n *deletingNode) StartDelete(_ context.Context, r *kindredv1.StartDeleteRequest) (*kindredv1.StartDeleteResponse, error) {
	if r.GetLocal() != n.local {
		return nil, status.Errorf(codes.InvalidArgument, "local is %v", r.GetLocal())
	}
	if i := int(n.starts.Add(1)) - 1; i < len(n.rejections) {
		return nil, n.rejections[i]
	}
	return &kindredv1.StartDeleteResponse{Operation: deletion(kindredv1.LongRunning_STATE_RUNNING, 0, 0)}, nil
}

func (n *deletingNode) GetOperation(context.Context, *kindredv1.GetOperationRequest) (*kindredv1.GetOperationResponse, error) {
	return &kindredv1.GetOperationResponse{Operation: n.poll()}, nil
}

func (n *deletingNode) CancelOperation(context.Context, *kindredv1.CancelOperationRequest) (*kindredv1.CancelOperationResponse, error) {
	n.cancels.Add(1)
	return new(kindredv1.CancelOperationResponse), nil
}

func deletion(state kindredv1.LongRunning_State, deleted, left uint64) *kindredv1.LongRunning {
	return &kindredv1.LongRunning{State: state, Counters: map[string]uint64{"keys_deleted": deleted, "keys_left": left}}
}

func (n *deletingNode) deletePrefix(ctx context.Context, t *testing.T) (uint64, error) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	server := grpc.NewServer()
	kindredv1.RegisterOperationServiceServer(server, n)
	go server.Serve(listener)
	defer server.Stop()
	bucket := NewBucket[int](dialNodes(t, []*fakeNode{{address: listener.Addr().String()}}), "")
	if n.local {
		bucket = bucket.WithLocalDeletes().WithResolver(nil)
	}
	return bucket.DeletePrefix(ctx, "a")
}

func TestDeletePrefixLocally(t *testing.T) {
	n := &deletingNode{local: true, poll: func() *kindredv1.LongRunning { return deletion(kindredv1.LongRunning_STATE_DONE, 3, 0) }}
	if deleted, err := n.deletePrefix(t.Context(), t); deleted != 3 || err != nil {
		t.Errorf("got %d, %v", deleted, err)
	}
}

func TestDeletePrefixWaitsForAnotherDeletion(t *testing.T) {
	busy := failing(codes.FailedPrecondition, &kindredv1.ErrorDetail{Reason: kindredv1.ErrorReason(reasonOperationRunning)})
	n := &deletingNode{
		rejections: []error{busy, busy},
		poll:       func() *kindredv1.LongRunning { return deletion(kindredv1.LongRunning_STATE_DONE, 3, 0) },
	}
	if deleted, err := n.deletePrefix(t.Context(), t); deleted != 3 || err != nil {
		t.Errorf("got %d, %v", deleted, err)
	}
}

func TestDeletePrefixNeverStartsTwice(t *testing.T) {
	n := &deletingNode{rejections: []error{status.Error(codes.Unavailable, "broken")}}
	if _, err := n.deletePrefix(t.Context(), t); !errors.Is(err, ErrOutcomeUnknown) || n.starts.Load() != 1 {
		t.Errorf("got %v after %d starts", err, n.starts.Load())
	}
}

func TestDeletePrefixReportsUnfinishedWork(t *testing.T) {
	for _, end := range []*kindredv1.LongRunning{
		deletion(kindredv1.LongRunning_STATE_DONE, 2, 1),
		deletion(kindredv1.LongRunning_STATE_FAILED, 2, 0),
		deletion(kindredv1.LongRunning_STATE_CANCELLED, 2, 0),
	} {
		n := &deletingNode{poll: func() *kindredv1.LongRunning { return end }}
		if deleted, err := n.deletePrefix(t.Context(), t); deleted != 2 || !errors.Is(err, ErrOutcomeUnknown) {
			t.Errorf("%v: got %d, %v", end, deleted, err)
		}
	}
}

func TestDeletePrefixStopsTheDeletionWhenCanceled(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	n := &deletingNode{poll: func() *kindredv1.LongRunning {
		cancel()
		return deletion(kindredv1.LongRunning_STATE_RUNNING, 1, 0)
	}}
	if _, err := n.deletePrefix(ctx, t); !errors.Is(err, context.Canceled) || !errors.Is(err, ErrOutcomeUnknown) || n.cancels.Load() != 1 {
		t.Errorf("got %v after %d cancellations", err, n.cancels.Load())
	}
}
