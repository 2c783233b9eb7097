package kindred

import (
	"context"
	"errors"
	"math"
	"slices"
	"testing"

	"google.golang.org/grpc/codes"

	kindredv1 "github.com/kindred-db/kindred/clients/go/gen/kindred/v1"
)

func TestExactCounterReportsWriterExpiryAfterUnknownOutcome(t *testing.T) {
	type response = *kindredv1.UpdateResponse
	begun := returns(&kindredv1.UpdateResponse{WriterId: []byte("w")})
	counted := func(n int64) func() (response, error) {
		return returns(&kindredv1.UpdateResponse{Value: &kindredv1.MergedValue{Count: &n}})
	}
	open := unknown(ReasonContention)
	open.SafeToRetry = false
	lost := fails[response](failing(codes.Aborted, open))
	expired := fails[response](failing(codes.FailedPrecondition, notApplied(ReasonWriterExpired)))
	n := startNode(t, func(n *fakeNode) {
		n.onUpdate = script[*kindredv1.UpdateRequest](t, begun, lost, expired, begun, counted(3), expired, begun, counted(4))
	})
	visits := dialNodes(t, []*fakeNode{n}).Counter("b", "visits", WithExactCount())
	for _, step := range []struct {
		amount, want int64
		err          error
	}{
		{5, 0, ErrOutcomeUnknown},
		{2, 0, ErrWriterExpired},
		{3, 3, nil},
		{4, 4, nil}, // No outcome is unknown, so the counter starts a new writer automatically.
	} {
		if got, err := visits.Add(t.Context(), step.amount); got != step.want || !errors.Is(err, step.err) {
			t.Errorf("adding %d: got %d, %v, want %d, %v", step.amount, got, err, step.want, step.err)
		}
	}
	var totals []int64
	for _, r := range requests[*kindredv1.UpdateRequest](n) {
		totals = append(totals, r.GetChanges()[0].GetRunningTotal().GetTotal())
	}
	if want := []int64{0, 5, 2, 0, 3, 7, 0, 4}; !slices.Equal(totals, want) {
		t.Errorf("sent the totals %d, want %d", totals, want)
	}
}

// adding configures a node to respond to each update with its running total, unless script overrides that call.
func adding(script map[int]func() error) func(*fakeNode) {
	return func(n *fakeNode) {
		n.onUpdate = func(_ context.Context, r *kindredv1.UpdateRequest) (*kindredv1.UpdateResponse, error) {
			total := r.GetChanges()[0].GetRunningTotal()
			if override := script[len(requests[*kindredv1.UpdateRequest](n))-1]; override != nil {
				if err := override(); err != nil {
					return nil, err
				}
			}
			return &kindredv1.UpdateResponse{
				WriterId: []byte("w"), Value: &kindredv1.MergedValue{Count: &total.Total},
			}, nil
		}
	}
}

func sentTotals(n *fakeNode) []int64 {
	var totals []int64
	for _, r := range requests[*kindredv1.UpdateRequest](n) {
		totals = append(totals, r.GetChanges()[0].GetRunningTotal().GetTotal())
	}
	return totals
}

func TestExactCounterWithdrawsAbandonedAdditions(t *testing.T) {
	arrived, release := make(chan struct{}), make(chan struct{})
	hold := func() error {
		arrived <- struct{}{}
		<-release
		return nil
	}
	n := startNode(t, adding(map[int]func() error{1: hold, 2: hold}))
	visits := dialNodes(t, []*fakeNode{n}).Counter("b", "visits", WithExactCount())
	add := func(ctx context.Context, amount, want int64, outcome Outcome) <-chan struct{} {
		ended := make(chan struct{})
		go func() {
			defer close(ended)
			got, err := visits.Add(ctx, amount)
			var failed *Error
			if got != want || errors.As(err, &failed) != (outcome != OutcomeNone) || failed != nil && failed.Outcome != outcome {
				t.Errorf("adding %d: got %d, %v, want %d, %v", amount, got, err, want, outcome)
			}
		}()
		return ended
	}
	wait := func(amount int64) {
		waitUntil(t, "the addition is queued", func() bool {
			visits.mu.Lock()
			defer visits.mu.Unlock()
			return len(visits.waiting) == 1 && visits.waiting[0].amount == amount
		})
	}
	add(t.Context(), 1, 1, OutcomeNone)
	<-arrived
	early, cancelEarly := context.WithCancel(t.Context())
	late, cancelLate := context.WithCancel(t.Context())
	add(early, 10, 0, OutcomeNotApplied)
	wait(10)
	gaveUp := add(late, 100, 0, OutcomeUnknown)
	wait(110)
	last := add(t.Context(), 1000, 1101, OutcomeNone)
	wait(1110)
	cancelEarly()
	wait(1100)
	release <- struct{}{}
	<-arrived
	cancelLate()
	<-gaveUp
	release <- struct{}{}
	<-last
	if got, err := visits.Add(t.Context(), 10000); got != 11001 || err != nil {
		t.Errorf("got %d, %v", got, err)
	}
	if got, want := sentTotals(n), []int64{0, 1, 1101, 11001}; !slices.Equal(got, want) {
		t.Errorf("sent the totals %d, want %d", got, want)
	}
}

func TestExactCounterDropsFailedAdditionsBeforeOverflow(t *testing.T) {
	open := unknown(ReasonContention)
	open.SafeToRetry = false
	lost := func() error { return failing(codes.Aborted, open) }
	n := startNode(t, adding(map[int]func() error{2: lost}))
	visits := dialNodes(t, []*fakeNode{n}).Counter("b", "visits", WithExactCount())
	for _, amount := range []int64{1, 2, math.MaxInt64} {
		if _, err := visits.Add(t.Context(), amount); (err != nil) != (amount == 2) {
			t.Errorf("adding %d: %v", amount, err)
		}
	}
	if got, want := sentTotals(n), []int64{0, 1, 3, 1, 0, math.MaxInt64}; !slices.Equal(got, want) {
		t.Errorf("sent the totals %d, want %d", got, want)
	}
}
