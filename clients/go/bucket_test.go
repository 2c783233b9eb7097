package kindred

import (
	"errors"
	"testing"
	"time"

	"google.golang.org/grpc/codes"

	kindredv1 "github.com/kindred-db/kindred/clients/go/gen/kindred/v1"
)

func TestTypedPutIfAbsentDoesNotGuessAfterAnUnknownAttempt(t *testing.T) {
	n := startNode(t, func(n *fakeNode) {
		n.onPut = script[*kindredv1.PutRequest](t,
			fails[*kindredv1.PutResponse](failing(codes.Unavailable, unknown(ReasonContention))), returns(rejected(7)))
	})
	_, err := NewBucket[string](dialNodes(t, []*fakeNode{n}), "b").PutIfAbsent(t.Context(), "12A", "ann")
	if !errors.Is(err, ErrOutcomeUnknown) || asError(t, err).Code != codes.Aborted {
		t.Errorf("got %v", err)
	}
}

func TestTypedTouchNeverRewritesASingleVersion(t *testing.T) {
	n := startNode(t, func(n *fakeNode) {
		n.onGet = script[*kindredv1.GetRequest](t, returns(found("seen", "1")))
		n.onTouch = script[*kindredv1.TouchRequest](t,
			fails[*kindredv1.TouchResponse](failing(codes.FailedPrecondition, notApplied(ReasonConflict))),
			returns(&kindredv1.TouchResponse{Applied: true}))
	})
	bucket := NewBucket[int](dialNodes(t, []*fakeNode{n}), "b").WithResolver(LastValue)
	touched, err := bucket.Touch(t.Context(), "ann", WithTTL(time.Minute))
	if puts := requests[*kindredv1.PutRequest](n); !touched || err != nil || len(puts) > 0 {
		t.Errorf("got %v and %v after the puts %v", touched, err, puts)
	}
}
