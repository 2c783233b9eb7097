package kindred

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"

	kindredv1 "github.com/kindred-db/kindred/clients/go/gen/kindred/v1"
)

func keysNamed(count int) []Key {
	keys := make([]Key, count)
	for i := range keys {
		keys[i] = Key{Key: fmt.Sprint(i)}
	}
	return keys
}

func TestBatchGetYieldsEachItemOnce(t *testing.T) {
	calls := 0
	n := startNode(t, func(n *fakeNode) {
		n.onBatchGet = func(r *kindredv1.BatchGetRequest, stream grpc.ServerStreamingServer[kindredv1.BatchGetResponse]) error {
			calls++
			for i := len(r.GetKeys()) - 1; i >= 0; i-- {
				response := &kindredv1.BatchGetResponse{Index: uint32(i)}
				switch string(r.GetKeys()[i].GetKey()) {
				case "2":
					if calls == 1 {
						return status.Error(codes.Unavailable, "broken")
					}
				case "1":
					response.Status = &kindredv1.ItemStatus{
						Code: int32(codes.NotFound), Detail: &kindredv1.ErrorDetail{Reason: kindredv1.ErrorReason_ERROR_REASON_BUCKET_UNKNOWN},
					}
				}
				if response.Status == nil {
					response.Result = found("c", string(r.GetKeys()[i].GetKey()))
				}
				if err := stream.Send(response); err != nil {
					return err
				}
			}
			return nil
		}
	})
	c := dialNodes(t, []*fakeNode{n})
	seen := make(map[int]int)
	for item := range c.BatchGet(t.Context(), keysNamed(5)) {
		seen[item.Index]++
		switch {
		case item.Index == 1:
			if !errors.Is(item.Err, ErrBucketUnknown) {
				t.Errorf("item 1: %v", item.Err)
			}
		case item.Err != nil:
			t.Errorf("item %d: %v", item.Index, item.Err)
		default:
			if got := string(item.Result.(*Found).Value.Data); got != fmt.Sprint(item.Index) {
				t.Errorf("item %d: got %q", item.Index, got)
			}
		}
	}
	for i := range 5 {
		if seen[i] != 1 {
			t.Errorf("item %d was yielded %d times", i, seen[i])
		}
	}
	if calls != 2 {
		t.Errorf("%d calls, want 2", calls)
	}
}

func TestBatchWriteRetriesAfterBrokenStream(t *testing.T) {
	n := startNode(t, func(n *fakeNode) {
		n.onBatchWrite = func(_ *kindredv1.BatchWriteRequest, stream grpc.ServerStreamingServer[kindredv1.BatchWriteResponse]) error {
			if len(requests[*kindredv1.BatchWriteRequest](n)) == 1 {
				put := &kindredv1.BatchWriteResponse_Put{Put: &kindredv1.PutResponse{Context: []byte("c")}}
				if err := stream.Send(&kindredv1.BatchWriteResponse{Index: 0, Result: put}); err != nil {
					return err
				}
				return status.Error(codes.Unavailable, "broken")
			}
			rejected := &kindredv1.ItemStatus{Code: int32(codes.Unavailable), Detail: notApplied(ReasonNotEnoughReplicas)}
			return stream.Send(&kindredv1.BatchWriteResponse{Index: 0, Status: rejected})
		}
	})
	c := dialNodes(t, []*fakeNode{n}, WithAttempts(2))
	mutations := []Mutation{NewPut("", "a", Value{}), NewDelete("", "b"), NewPut("", "c", Value{})}
	items := make(map[int]BatchItem[*WriteResult])
	for item := range c.BatchWrite(t.Context(), mutations) {
		items[item.Index] = item
	}
	if items[0].Err != nil || string(items[0].Result.Context.Bytes()) != "c" {
		t.Errorf("item 0: %+v", items[0])
	}
	// The second attempt was not applied, but the outcome of the first is unknown.
	if e := asError(t, items[1].Err); e.Reason != ReasonNotEnoughReplicas || e.Outcome != OutcomeUnknown || e.Attempts != 2 {
		t.Errorf("item 1: %+v", e)
	}
	if e := asError(t, items[2].Err); e.Code != codes.Unavailable || e.Outcome != OutcomeUnknown {
		t.Errorf("item 2: %+v", e)
	}
	sent := requests[*kindredv1.BatchWriteRequest](n)
	if len(sent) != 2 {
		t.Fatalf("%d calls, want 2", len(sent))
	}
	open := sent[1].GetMutations()
	sent[0].GetMutations()[1].GetDelete().Options.Retry = proto.Bool(true)
	sent[0].GetMutations()[2].GetPut().Options.Retry = proto.Bool(true)
	if len(open) != 2 || !proto.Equal(open[0], sent[0].GetMutations()[1]) || !proto.Equal(open[1], sent[0].GetMutations()[2]) {
		t.Errorf("retried %v", open)
	}
	for i, id := range [][]byte{
		1: open[0].GetDelete().GetOptions().GetRequestId(),
		2: open[1].GetPut().GetOptions().GetRequestId(),
	} {
		if i > 0 && asError(t, items[i].Err).RequestID.String() != fmt.Sprintf("%x", id) {
			t.Errorf("item %d was sent with request ID %x: %+v", i, id, items[i].Err)
		}
	}
}

// An item that was reported as not applied must never be resent.
func TestBatchWriteDoesNotRetryRejectedItems(t *testing.T) {
	n := startNode(t, func(n *fakeNode) {
		n.onBatchWrite = func(r *kindredv1.BatchWriteRequest, stream grpc.ServerStreamingServer[kindredv1.BatchWriteResponse]) error {
			if len(requests[*kindredv1.BatchWriteRequest](n)) == 1 {
				rejected := &kindredv1.ItemStatus{Code: int32(codes.FailedPrecondition), Detail: notApplied(ReasonKeyExists)}
				if err := stream.Send(&kindredv1.BatchWriteResponse{Index: 0, Status: rejected}); err != nil {
					return err
				}
				return status.Error(codes.Unavailable, "broken")
			}
			for i, mutation := range r.GetMutations() {
				put := &kindredv1.BatchWriteResponse_Put{Put: &kindredv1.PutResponse{Context: mutation.GetPut().GetKey().GetKey()}}
				if err := stream.Send(&kindredv1.BatchWriteResponse{Index: uint32(i), Result: put}); err != nil {
					return err
				}
			}
			return nil
		}
	})
	c := dialNodes(t, []*fakeNode{n})
	items := make(map[int]BatchItem[*WriteResult])
	for item := range c.BatchWrite(t.Context(), []Mutation{NewPut("", "a", Value{}), NewPut("", "b", Value{})}) {
		items[item.Index] = item
	}
	if e := asError(t, items[0].Err); e.Reason != ReasonKeyExists || e.Outcome != OutcomeNotApplied {
		t.Errorf("item 0: %+v", e)
	}
	if items[1].Err != nil || string(items[1].Result.Context.Bytes()) != "b" {
		t.Errorf("item 1: %+v", items[1])
	}
	for _, mutation := range requests[*kindredv1.BatchWriteRequest](n)[1].GetMutations() {
		if string(mutation.GetPut().GetKey().GetKey()) == "a" {
			t.Error("the rejected item was retried")
		}
	}
}

// Each attempt must contain only the remaining items, and must mark those that may already have been applied.
func TestBatchRetriesTransientItemFailures(t *testing.T) {
	rejections := map[string][]*kindredv1.ErrorDetail{
		"draining": {notApplied(ReasonNodeDraining)},
		"late":     {unknown(ReasonQuorumTimeout)},
		"full":     {notApplied(ReasonDiskFull), notApplied(ReasonDiskFull), notApplied(ReasonDiskFull)},
		"lost":     {unknown(ReasonReplicaFailure), notApplied(ReasonNotEnoughReplicas), notApplied(ReasonKeyExists)},
		"exists":   {notApplied(ReasonKeyExists)},
	}
	n := startNode(t, func(n *fakeNode) {
		n.onBatchWrite = func(r *kindredv1.BatchWriteRequest, stream grpc.ServerStreamingServer[kindredv1.BatchWriteResponse]) error {
			attempt := len(requests[*kindredv1.BatchWriteRequest](n))
			for i, mutation := range r.GetMutations() {
				response := &kindredv1.BatchWriteResponse{Index: uint32(i)}
				if rejected := rejections[string(mutation.GetPut().GetKey().GetKey())]; attempt <= len(rejected) {
					response.Status = &kindredv1.ItemStatus{Code: int32(codes.Unavailable), Detail: rejected[attempt-1]}
				} else {
					response.Result = &kindredv1.BatchWriteResponse_Put{Put: &kindredv1.PutResponse{Context: []byte("c")}}
				}
				if err := stream.Send(response); err != nil {
					return err
				}
			}
			return nil
		}
	})
	c := dialNodes(t, []*fakeNode{n}, WithAttempts(3))
	names := []string{"fine", "draining", "late", "full", "lost", "exists"}
	var mutations []Mutation
	for _, name := range names {
		mutations = append(mutations, NewPut("", name, Value{}))
	}
	failed := make(map[string]*Error)
	count := 0
	for item := range c.BatchWrite(t.Context(), mutations) {
		count++
		if item.Err != nil {
			failed[names[item.Index]] = asError(t, item.Err)
		}
	}
	if count != len(names) || len(failed) != 3 {
		t.Errorf("got %d items, with failures %v", count, failed)
	}
	for name, want := range map[string]Error{
		"full":   {Reason: ReasonDiskFull, Outcome: OutcomeNotApplied, Attempts: 3},
		"lost":   {Reason: ReasonKeyExists, Outcome: OutcomeUnknown, Attempts: 3},
		"exists": {Reason: ReasonKeyExists, Outcome: OutcomeNotApplied, Attempts: 1},
	} {
		if e := failed[name]; e == nil || e.Reason != want.Reason || e.Outcome != want.Outcome || e.Attempts != want.Attempts {
			t.Errorf("%s: %+v", name, e)
		}
	}
	var sent []string
	for _, r := range requests[*kindredv1.BatchWriteRequest](n) {
		for _, mutation := range r.GetMutations() {
			name := string(mutation.GetPut().GetKey().GetKey())
			if mutation.GetPut().GetOptions().GetRetry() {
				name += "?"
			}
			sent = append(sent, name)
		}
		sent = append(sent, "|")
	}
	if got, want := strings.Join(sent, " "), "fine draining late full lost exists | draining late? full lost? | full lost? |"; got != want {
		t.Errorf("sent %s\nwant %s", got, want)
	}
}

// Only the items whose retry delay exceeds the remaining time should fail.
func TestBatchHonorsItemRetryAfter(t *testing.T) {
	const wait = 300 * time.Millisecond
	var arrivals []time.Time
	n := startNode(t, func(n *fakeNode) {
		n.onBatchGet = func(r *kindredv1.BatchGetRequest, stream grpc.ServerStreamingServer[kindredv1.BatchGetResponse]) error {
			arrivals = append(arrivals, time.Now())
			if len(arrivals) == 2 {
				return stream.Send(&kindredv1.BatchGetResponse{Index: 0, Result: absent("c")})
			}
			for i, after := range []time.Duration{2 * testTimeout, wait} {
				overloaded := notApplied(ReasonNodeOverloaded)
				overloaded.RetryAfter = durationpb.New(after)
				rejected := &kindredv1.ItemStatus{Code: int32(codes.ResourceExhausted), Detail: overloaded}
				if err := stream.Send(&kindredv1.BatchGetResponse{Index: uint32(i), Status: rejected}); err != nil {
					return err
				}
			}
			return nil
		}
	})
	c := dialNodes(t, []*fakeNode{n})
	for item := range c.BatchGet(t.Context(), keysNamed(2)) {
		if (item.Err == nil) != (item.Index == 1) {
			t.Errorf("item %d: %+v", item.Index, item)
		}
	}
	if len(arrivals) != 2 || arrivals[1].Sub(arrivals[0]) < wait {
		t.Errorf("requests arrived at %v", arrivals)
	}
}

// The item's error must report both its transient failure and the cancellation.
func TestBatchCanceledBetweenAttempts(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	n := startNode(t, func(n *fakeNode) {
		n.onBatchWrite = func(_ *kindredv1.BatchWriteRequest, stream grpc.ServerStreamingServer[kindredv1.BatchWriteResponse]) error {
			defer cancel()
			draining := notApplied(ReasonNodeDraining)
			draining.RetryAfter = durationpb.New(testTimeout / 2)
			rejected := &kindredv1.ItemStatus{Code: int32(codes.Unavailable), Detail: draining}
			return stream.Send(&kindredv1.BatchWriteResponse{Index: 0, Status: rejected})
		}
	})
	c := dialNodes(t, []*fakeNode{n})
	for item := range c.BatchWrite(ctx, []Mutation{NewPut("", "a", Value{})}) {
		e := asError(t, item.Err)
		if e.Code != codes.Canceled || !errors.Is(e, context.Canceled) {
			t.Errorf("got %+v", e)
		}
	}
}

func TestBatchWriteOptions(t *testing.T) {
	n := startNode(t, func(n *fakeNode) {
		n.onBatchWrite = func(*kindredv1.BatchWriteRequest, grpc.ServerStreamingServer[kindredv1.BatchWriteResponse]) error {
			return status.Error(codes.ResourceExhausted, "")
		}
	})
	c := dialNodes(t, []*fakeNode{n}, WithWriteOptions(WithDurability(Buffered)))
	batch := RequestID{0: 7, 12: 1, 15: 3}
	id := NewRequestID()
	causal := NewCausalContext([]byte("c"))
	mutations := []Mutation{
		NewPut("", "a", Value{}, WithCausalContext(causal)),
		NewPut("", "b", Value{}, WithConsistency(One)),
		NewDelete("", "c", WithRequestID(id)),
	}
	for item := range c.BatchWrite(t.Context(), mutations, WithConsistency(All), WithRequestID(batch)) {
		if item.Err == nil {
			t.Errorf("item %d succeeded", item.Index)
		}
	}
	sent := requests[*kindredv1.BatchWriteRequest](n)[0]
	o := sent.GetMutations()[0].GetPut().GetOptions()
	if Consistency(o.GetConsistency()) != All || Durability(o.GetDurability()) != Buffered || string(o.GetRequestId()) != string(batch[:]) {
		t.Errorf("options of item 0: %v", o)
	}
	o = sent.GetMutations()[1].GetPut().GetOptions()
	second := RequestID{0: 7, 12: 1, 15: 2}
	if Consistency(o.GetConsistency()) != One || Durability(o.GetDurability()) != Buffered || string(o.GetRequestId()) != string(second[:]) {
		t.Errorf("options of item 1: %v", o)
	}
	o = sent.GetMutations()[2].GetDelete().GetOptions()
	if Consistency(o.GetConsistency()) != All || string(o.GetRequestId()) != string(id[:]) {
		t.Errorf("options of item 2: %v", o)
	}
}

func TestBreakingOutOfBatchCancelsCall(t *testing.T) {
	ended := make(chan struct{})
	n := startNode(t, func(n *fakeNode) {
		n.onBatchGet = func(_ *kindredv1.BatchGetRequest, stream grpc.ServerStreamingServer[kindredv1.BatchGetResponse]) error {
			defer close(ended)
			if err := stream.Send(&kindredv1.BatchGetResponse{Index: 0, Result: absent("c")}); err != nil {
				return err
			}
			<-stream.Context().Done()
			return stream.Context().Err()
		}
	})
	c := dialNodes(t, []*fakeNode{n})
	for item := range c.BatchGet(t.Context(), keysNamed(2)) {
		if item.Index != 0 {
			t.Errorf("got item %d", item.Index)
		}
		break
	}
	<-ended
}

func TestBatchCanceled(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	n := startNode(t, func(n *fakeNode) {
		n.onBatchWrite = func(_ *kindredv1.BatchWriteRequest, stream grpc.ServerStreamingServer[kindredv1.BatchWriteResponse]) error {
			cancel()
			<-stream.Context().Done()
			return stream.Context().Err()
		}
	})
	c := dialNodes(t, []*fakeNode{n})
	count := 0
	for item := range c.BatchWrite(ctx, []Mutation{NewPut("", "a", Value{}), NewDelete("", "b")}) {
		count++
		if e := asError(t, item.Err); e.Code != codes.Canceled || e.Outcome != OutcomeUnknown || !errors.Is(item.Err, context.Canceled) {
			t.Errorf("item %d: %+v", item.Index, e)
		}
	}
	if count != 2 {
		t.Errorf("%d items", count)
	}
}
