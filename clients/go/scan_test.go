package kindred

import (
	"context"
	"errors"
	"slices"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"

	kindredv1 "github.com/kindred-db/kindred/clients/go/gen/kindred/v1"
)

type scanStream = grpc.ServerStreamingServer[kindredv1.ScanResponse]

// page returns a scan response with one key for each letter in keys.
func page(keys, token string, done bool) *kindredv1.ScanResponse {
	m := &kindredv1.ScanResponse{ResumeToken: []byte(token), Done: done, Progress: &kindredv1.ScanProgress{Rows: 7}}
	for _, letter := range keys {
		m.Rows = append(m.Rows, &kindredv1.ScanRow{Key: &kindredv1.Key{Key: []byte(string(letter))}})
	}
	return m
}

// collect returns the items that a scan yields before it ends or fails.
func collect[T any](s *Scan[T]) (all []T, err error) {
	for one, err := range s.All(context.Background()) {
		if err != nil {
			return all, err
		}
		all = append(all, one)
	}
	return all, nil
}

func TestScanResumesOnAnotherNode(t *testing.T) {
	var nodes []*fakeNode
	for range 2 {
		nodes = append(nodes, startNode(t, func(n *fakeNode) {
			n.onScan = func(r *kindredv1.ScanRequest, stream scanStream) error {
				if len(r.GetResumeToken()) == 0 {
					return errors.Join(stream.Send(page("ab", "after b", false)), failing(codes.Unavailable, notApplied(ReasonNodeDraining)))
				}
				return errors.Join(stream.Send(page("", "further", false)), stream.Send(page("c", "after c", true)))
			}
		}))
	}
	c := dialNodes(t, nodes, WithReadOptions(WithConsistency(One), WithFallback(Any)))
	scan := c.Scan("b", WithPrefix("x"), WithLimit(10))
	keys, err := collect(scan)
	if err != nil || !slices.Equal(keys, []string{"a", "b", "c"}) {
		t.Errorf("got %q, %v", keys, err)
	}
	if !scan.Done() || scan.ResumeToken() != tokenText([]byte("after c")) || scan.Progress().Keys != 7 {
		t.Errorf("%+v", scan)
	}
	for _, n := range nodes {
		sent := requests[*kindredv1.ScanRequest](n)
		if len(sent) != 1 {
			t.Fatalf("one node got %d calls", len(sent))
		}
		wanted := uint64(10)
		if len(sent[0].GetResumeToken()) > 0 {
			wanted -= 2 // The first call returned two keys.
		}
		if sent[0].GetLimit() != wanted {
			t.Errorf("limit %d, want %d", sent[0].GetLimit(), wanted)
		}
		if o := sent[0].GetOptions(); Consistency(o.GetConsistency()) != One || len(o.GetFallback()) > 0 {
			t.Errorf("options: %v", o)
		}
	}
}

func TestBreakingOutOfScanCancelsCallWithoutSkippingKeys(t *testing.T) {
	ended := make(chan struct{})
	n := startNode(t, func(n *fakeNode) {
		n.onScan = func(_ *kindredv1.ScanRequest, stream scanStream) error {
			defer close(ended)
			err := errors.Join(stream.Send(page("ab", "after b", false)), stream.Send(page("cd", "after d", false)))
			<-stream.Context().Done()
			return err
		}
	})
	scan := dialNodes(t, []*fakeNode{n}).Scan("b")
	for key := range scan.All(t.Context()) {
		if key == "d" {
			break
		}
	}
	if scan.Done() || scan.ResumeToken() != tokenText([]byte("after b")) {
		t.Errorf("%+v", scan)
	}
	<-ended
}

func TestScanEndsAtItsLimit(t *testing.T) {
	n := startNode(t, func(n *fakeNode) {
		n.onScan = func(_ *kindredv1.ScanRequest, stream scanStream) error {
			return stream.Send(page("ab", "after b", false))
		}
	})
	c := dialNodes(t, []*fakeNode{n})
	scan := c.Scan("b", WithLimit(2))
	for range 2 {
		keys, err := collect(scan)
		if err != nil || len(keys) > 2 || scan.ResumeToken() != tokenText([]byte("after b")) {
			t.Errorf("got %q, %v", keys, err)
		}
	}
	if _, err := collect(c.Scan("b", WithLimit(0))); asError(t, err).Detail.Field != "limit" {
		t.Error(err)
	}
	if _, err := collect(c.Scan("b", WithResumeToken("*"))); asError(t, err).Detail.Field != "resume_token" {
		t.Error(err)
	}
}

func TestScanFailsOnPermanentErrorOrTimeout(t *testing.T) {
	n := startNode(t, func(n *fakeNode) {
		n.onScan = func(r *kindredv1.ScanRequest, stream scanStream) error {
			if r.GetRange().GetBucket() == "nowhere" {
				return errors.Join(stream.Send(page("a", "after a", false)), failing(codes.NotFound, notApplied(ReasonBucketUnknown)))
			}
			return failing(codes.Unavailable, notApplied(ReasonNodeDraining))
		}
	})
	c := dialNodes(t, []*fakeNode{n}, WithTimeout(300*time.Millisecond), WithAttempts(1))
	keys, err := collect(c.Scan("nowhere"))
	if e := asError(t, err); !errors.Is(err, ErrBucketUnknown) || e.Attempts != 1 || e.Outcome != OutcomeNone || len(keys) != 1 {
		t.Errorf("%q, %+v", keys, e)
	}
	_, err = c.Count(t.Context(), "b")
	if e := asError(t, err); !errors.Is(err, ErrNodeDraining) || e.Attempts < 2 {
		t.Errorf("%+v", e)
	}
}

func TestScanValuesAndCount(t *testing.T) {
	merged := &kindredv1.Version{Body: &kindredv1.Version_Merged{Merged: &kindredv1.MergedValue{Count: new(int64(3))}}}
	n := startNode(t, func(n *fakeNode) {
		n.onScan = func(r *kindredv1.ScanRequest, stream scanStream) error {
			if r.GetContent() == kindredv1.ScanRequest_CONTENT_COUNT {
				return stream.Send(page("", "end", true))
			}
			m := page("ab", "end", true)
			m.Rows[0].Result = &kindredv1.GetResponse{State: kindredv1.GetResponse_STATE_FOUND, Versions: []*kindredv1.Version{merged}}
			m.Rows[1].Result = absent("context")
			return stream.Send(m)
		}
	})
	c := dialNodes(t, []*fakeNode{n})
	if count, err := c.Count(t.Context(), "b"); err != nil || count != 7 {
		t.Error(count, err)
	}
	entries, err := collect(c.ScanValues("b"))
	if err != nil || len(entries) != 2 {
		t.Fatal(entries, err)
	}
	if counter, ok := entries[0].State.(*Merged); !ok || counter.Value.GetCount() != 3 {
		t.Errorf("%+v", entries[0])
	}
	if _, ok := entries[1].State.(*Absent); !ok || entries[1].Key != "b" {
		t.Errorf("%+v", entries[1])
	}
}
