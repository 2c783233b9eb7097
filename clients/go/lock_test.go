package kindred

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/proto"

	kindredv1 "github.com/kindred-db/kindred/clients/go/gen/kindred/v1"
)

func written(revision uint64) *kindredv1.PutResponse {
	return &kindredv1.PutResponse{Applied: proto.Bool(true), Revision: &revision, Context: []byte("ours"), VersionsHeld: 1}
}

func rejected(revision uint64) *kindredv1.PutResponse {
	return &kindredv1.PutResponse{Applied: proto.Bool(false), Revision: &revision, Context: []byte("theirs")}
}

func TestConditionalWritesUseLinearizableOptions(t *testing.T) {
	n := startNode(t, func(n *fakeNode) { n.onPut = script[*kindredv1.PutRequest](t, returns(written(7))) })
	c := dialNodes(t, []*fakeNode{n}, WithWriteOptions(WithConsistency(One)))
	result, err := c.CompareAndSet(t.Context(), "", "k", IfRevision(6), Value{}, WithTTL(time.Hour))
	if err != nil || !result.Applied || result.Revision != 7 {
		t.Errorf("got %+v, %v", result, err)
	}
	put := requests[*kindredv1.PutRequest](n)[0]
	if put.GetCondition().GetRevision() != 6 || Consistency(put.GetOptions().GetConsistency()) != Linearizable || put.GetTtl() == nil {
		t.Errorf("put %v", put)
	}
	if _, err := c.CompareAndSet(t.Context(), "", "k", Condition{}, Value{}); !errors.Is(err, ErrInvalidRequest) {
		t.Errorf("without a condition: %v", err)
	}
}

func TestFalseConditionAfterRetryIsDefiniteOnlyForRevisions(t *testing.T) {
	for _, test := range []struct {
		condition Condition
		want      Outcome
	}{{IfAbsent(), OutcomeUnknown}, {IfRevision(3), OutcomeNotApplied}} {
		n := startNode(t, func(n *fakeNode) {
			n.onPut = script[*kindredv1.PutRequest](t,
				fails[*kindredv1.PutResponse](failing(codes.Aborted, unknown(ReasonContention))), returns(rejected(9)))
		})
		c := dialNodes(t, []*fakeNode{n})
		result, err := c.CompareAndSet(t.Context(), "", "k", test.condition, Value{})
		if err != nil || result.Applied || result.Revision != 9 || result.Outcome != test.want {
			t.Errorf("got %+v, %v", result, err)
		}
		if puts := requests[*kindredv1.PutRequest](n); puts[0].GetOptions().GetRetry() || !puts[1].GetOptions().GetRetry() {
			t.Errorf("marked as retries: %v", puts)
		}
	}
}

func TestConditionalWriteOnCRDTIsTypeMismatch(t *testing.T) {
	n := startNode(t, func(n *fakeNode) {
		theirs := rejected(9)
		theirs.Current = merged(&kindredv1.MergedValue{})
		n.onPut = script[*kindredv1.PutRequest](t, returns(theirs))
	})
	c := dialNodes(t, []*fakeNode{n})
	_, err := c.PutIfAbsent(t.Context(), "", "k", Value{}, WithCurrent())
	if e := asError(t, err); e.Reason != ReasonTypeMismatch || e.Outcome != OutcomeNotApplied {
		t.Errorf("got %+v", e)
	}
}

// lockOf returns a lock whose renewals are handled by touched.
func lockOf(t *testing.T, touched func(context.Context) (*kindredv1.TouchResponse, error), opts ...LockOption) (*Lock, *fakeNode) {
	n := startNode(t, func(n *fakeNode) {
		n.onPut = script[*kindredv1.PutRequest](t, returns(rejected(1)), returns(written(7)))
		n.onTouch = func(ctx context.Context, _ *kindredv1.TouchRequest) (*kindredv1.TouchResponse, error) {
			return touched(ctx)
		}
	})
	lock, err := dialNodes(t, []*fakeNode{n}).Lock(t.Context(), "", "k", opts...)
	if err != nil {
		t.Fatal(err)
	}
	return lock, n
}

func TestLockContextEndsOnRelease(t *testing.T) {
	lock, n := lockOf(t, nil)
	if !lock.Held() || lock.Token() != 7 {
		t.Errorf("held: %v, token %d", lock.Held(), lock.Token())
	}
	ctx, cancel := lock.Context(t.Context())
	defer cancel()
	if err := lock.Release(); err != nil {
		t.Fatal(err)
	}
	<-ctx.Done()
	if lock.Held() || errors.Is(context.Cause(ctx), ErrLockLost) {
		t.Errorf("held: %v, cause %v", lock.Held(), context.Cause(ctx))
	}
	if deletes := requests[*kindredv1.DeleteRequest](n); len(deletes) != 1 || string(deletes[0].GetContext()) != "ours" {
		t.Errorf("got deletes %v", deletes)
	}
}

func TestCommitHasOnlyOneLock(t *testing.T) {
	ann, _ := lockOf(t, nil, WithLockTTL(time.Hour))
	ben, _ := lockOf(t, nil, WithLockTTL(time.Hour))
	transaction := ann.client.Transaction("").AttachTo(ann).AttachTo(ann).Delete("k")
	// The node doesn't implement transactions, so a valid one fails with another error.
	for _, lock := range []*Lock{ann, ben} {
		if _, err := transaction.AttachTo(lock).Commit(t.Context()); asError(t, err).Code != codes.Unimplemented {
			t.Errorf("got %v", err)
		}
	}
	if _, err := transaction.AttachTo(ann).AttachTo(ben).Commit(t.Context()); !errors.Is(err, ErrInvalidRequest) {
		t.Errorf("got %v", err)
	}
}

func TestLockIsLostWhenRenewalIsRejected(t *testing.T) {
	touches := 0
	lock, _ := lockOf(t, func(context.Context) (*kindredv1.TouchResponse, error) {
		if touches++; touches < 2 {
			return &kindredv1.TouchResponse{Applied: true}, nil
		}
		return nil, failing(codes.FailedPrecondition, notApplied(ReasonConflict))
	}, WithLockTTL(10*time.Second))
	ctx, cancel := lock.Context(t.Context())
	defer cancel()
	<-ctx.Done()
	if lock.Held() || context.Cause(ctx) != ErrLockLost || touches != 2 {
		t.Errorf("held: %v, cause %v after %d touches", lock.Held(), context.Cause(ctx), touches)
	}
}

func TestLockIsLostOnTimeWhenRenewalHangs(t *testing.T) {
	begun := time.Now()
	lock, _ := lockOf(t, func(ctx context.Context) (*kindredv1.TouchResponse, error) {
		<-ctx.Done()
		return nil, ctx.Err()
	}, WithLockTTL(time.Second))
	<-lock.Done()
	if took := time.Since(begun); lock.Held() || took < time.Second {
		t.Errorf("held: %v after %v", lock.Held(), took)
	}
}

func TestLockIsFreeAfterCancellationAtAnyStep(t *testing.T) {
	// The steps are a put whose response is lost, its retry, the touch that confirms the lease, and the work under the lock.
	for step := range int32(4) {
		t.Run(fmt.Sprint(step), func(t *testing.T) {
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			var calls atomic.Int32
			canceledAt := make(chan time.Time, 1)
			context.AfterFunc(ctx, func() { canceledAt <- time.Now() })
			arrive := func(call context.Context) {
				if calls.Add(1) == step+1 {
					cancel()
					<-call.Done()
				}
			}
			deleted := make(chan string, 1)
			n := startNode(t, func(n *fakeNode) {
				n.onPut = func(call context.Context, r *kindredv1.PutRequest) (*kindredv1.PutResponse, error) {
					arrive(call)
					first := requests[*kindredv1.PutRequest](n)[0]
					if r == first {
						return nil, failing(codes.Aborted, unknown(ReasonContention))
					}
					if RequestID(r.Options.RequestId) != RequestID(first.Options.RequestId) {
						return rejected(7), nil
					}
					replayed := written(7)
					replayed.Report = &kindredv1.WriteReport{Replayed: true}
					return replayed, nil
				}
				n.onTouch = func(call context.Context, _ *kindredv1.TouchRequest) (*kindredv1.TouchResponse, error) {
					arrive(call)
					return &kindredv1.TouchResponse{Applied: true}, nil
				}
				n.onDelete = func(_ context.Context, r *kindredv1.DeleteRequest) (*kindredv1.DeleteResponse, error) {
					deleted <- string(r.GetContext())
					return &kindredv1.DeleteResponse{}, nil
				}
			})
			lock, err := dialNodes(t, []*fakeNode{n}).Lock(ctx, "", "k", WithLockTTL(time.Hour))
			if cancel(); err == nil {
				err = lock.Release()
			}
			if errors.Is(err, context.Canceled) != (step < 3) {
				t.Errorf("got %v", err)
			}
			select {
			case causal := <-deleted:
				t.Logf("the lock was free after %v", time.Since(<-canceledAt))
				if causal != "ours" {
					t.Errorf("deleted with the context %q", causal)
				}
			case <-time.After(10 * time.Second):
				t.Error("the lock is still held")
			}
		})
	}
}

func TestLockOutlivesARenewalThatIsStillInFlightWhenTheNextStarts(t *testing.T) {
	var touches atomic.Int32
	second, first := make(chan struct{}), make(chan error, 1)
	lock, _ := lockOf(t, func(ctx context.Context) (*kindredv1.TouchResponse, error) {
		switch touches.Add(1) {
		case 1:
			select {
			case <-second:
			case <-ctx.Done():
			}
			first <- ctx.Err()
		case 2:
			close(second)
			<-ctx.Done()
		}
		return &kindredv1.TouchResponse{Applied: true}, ctx.Err()
	}, WithLockTTL(4*time.Second))
	if err := <-first; err != nil || !lock.Held() {
		t.Errorf("the first renewal ended with %v; held: %v", err, lock.Held())
	}
}
