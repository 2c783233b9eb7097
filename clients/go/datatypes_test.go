package kindred

import (
	"context"
	"errors"
	"math"
	"reflect"
	"slices"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/proto"

	kindredv1 "github.com/kindred-db/kindred/clients/go/gen/kindred/v1"
)

// holding configures a node to hold value and return it from every update.
func holding(value *kindredv1.MergedValue) func(*fakeNode) {
	return func(n *fakeNode) {
		n.onGet = func(context.Context, *kindredv1.GetRequest) (*kindredv1.GetResponse, error) {
			return merged(value), nil
		}
		n.onUpdate = func(context.Context, *kindredv1.UpdateRequest) (*kindredv1.UpdateResponse, error) {
			return &kindredv1.UpdateResponse{Value: value}, nil
		}
	}
}

// counting configures a node to return the given failures, and then act as a counter.
func counting(failures ...error) func(*fakeNode) {
	var mu sync.Mutex
	var count int64
	return func(n *fakeNode) {
		n.onUpdate = func(_ context.Context, r *kindredv1.UpdateRequest) (*kindredv1.UpdateResponse, error) {
			mu.Lock()
			defer mu.Unlock()
			if len(failures) > 0 {
				err := failures[0]
				failures = failures[1:]
				return nil, err
			}
			count += r.GetChanges()[0].GetCount()
			return &kindredv1.UpdateResponse{Value: &kindredv1.MergedValue{Count: &count}}, nil
		}
	}
}

// amounts returns the amount that each call added.
func amounts(n *fakeNode) []int64 {
	var all []int64
	for _, r := range requests[*kindredv1.UpdateRequest](n) {
		all = append(all, r.GetChanges()[0].GetCount())
	}
	return all
}

func TestChangesHaveRequestIDsAndMarkRetries(t *testing.T) {
	n := startNode(t, counting(failing(codes.Aborted, unknown(ReasonReplicaFailure))))
	c := dialNodes(t, []*fakeNode{n}, WithWriteOptions(WithRequestID(RequestID{1})))
	visits := c.Counter("b", "visits", WithConsistency(One), WithInitialTTL(time.Minute))
	for want := int64(2); want <= 4; want += 2 {
		if got, err := visits.Add(t.Context(), 2); got != want || err != nil {
			t.Fatalf("got %d, %v, want %d", got, err, want)
		}
	}
	sent := requests[*kindredv1.UpdateRequest](n)
	var retries []bool
	var ids []string
	for _, r := range sent {
		retries = append(retries, r.GetOptions().GetRetry())
		ids = append(ids, string(r.GetOptions().GetRequestId()))
	}
	if !slices.Equal(retries, []bool{false, true, false}) {
		t.Errorf("marked as retries: %v", retries)
	}
	if ids[0] != ids[1] || ids[1] == ids[2] || len(ids[2]) != 16 {
		t.Errorf("request IDs: %x", ids)
	}
	if o := sent[0].GetOptions(); Consistency(o.GetConsistency()) != One || sent[0].GetTtl().AsDuration() != time.Minute {
		t.Errorf("the options were not sent: %v", sent[0])
	}
}

func TestCombinedAdditionsGetTheirOwnValues(t *testing.T) {
	s := &sum{result: &Future[int64]{done: make(chan struct{})}}
	first, second, withdrawn, last := s.add(0), s.add(5), s.add(100), s.add(-5)
	if err := new(Counter).withdraw(withdrawn, context.Canceled); err == nil || s.amount != 0 {
		t.Errorf("got %v and the amount %d", err, s.amount)
	}
	for count, want := range map[int64][3]int64{
		10:                {10, 15, 10},
		math.MaxInt64 - 1: {math.MaxInt64 - 1, math.MaxInt64, math.MaxInt64 - 1},
	} {
		s.distribute(count)
		if got := [3]int64{first.value, second.value, last.value}; got != want {
			t.Errorf("got %d, want %d", got, want)
		}
	}
}

func TestCounterCombinesQueuedAdditions(t *testing.T) {
	arrived, release := make(chan struct{}), make(chan struct{})
	n := startNode(t, func(n *fakeNode) {
		counting()(n)
		count := n.onUpdate
		first := sync.OnceFunc(func() {
			close(arrived)
			<-release
		})
		n.onUpdate = func(ctx context.Context, r *kindredv1.UpdateRequest) (*kindredv1.UpdateResponse, error) {
			first()
			return count(ctx, r)
		}
	})
	visits := dialNodes(t, []*fakeNode{n}).Counter("b", "visits")
	var all sync.WaitGroup
	add := func(ctx context.Context, amount, want int64, wantErr error) {
		all.Go(func() {
			if got, err := visits.Add(ctx, amount); got != want || !errors.Is(err, wantErr) {
				t.Errorf("adding %d: got %d, %v, want %d, %v", amount, got, err, want, wantErr)
			}
		})
	}
	wait := func(calls int, amount int64) {
		waitUntil(t, "the addition is queued", func() bool {
			visits.mu.Lock()
			defer visits.mu.Unlock()
			return len(visits.waiting) == calls && visits.waiting[calls-1].amount == amount
		})
	}
	add(t.Context(), -10, -10, nil)
	<-arrived
	// Canceling the first queued caller must not affect the others.
	ctx, cancel := context.WithCancel(t.Context())
	add(ctx, 1, 0, ErrOutcomeUnknown)
	wait(1, 1)
	add(t.Context(), math.MaxInt64-1, math.MaxInt64-10, nil)
	wait(1, math.MaxInt64)
	// This amount would overflow the queued sum, so it needs another call.
	add(t.Context(), 3, math.MaxInt64-7, nil)
	wait(2, 3)
	cancel()
	if _, err := visits.Add(ctx, 100); asError(t, err).Outcome != OutcomeNotApplied {
		t.Errorf("change that never started: got %v", err)
	}
	close(release)
	all.Wait()
	if got := amounts(n); !slices.Equal(got, []int64{-10, math.MaxInt64, 3}) {
		t.Errorf("added %d", got)
	}
	// With no call in flight, an addition is sent immediately.
	if got, err := visits.Add(t.Context(), 7); got != math.MaxInt64 || err != nil {
		t.Errorf("got %d, %v", got, err)
	}
}

func TestCounterReportsFailureToAllWaiters(t *testing.T) {
	n := startNode(t, counting(failing(codes.FailedPrecondition, notApplied(ReasonTypeMismatch))))
	visits := dialNodes(t, []*fakeNode{n}).Counter("b", "visits")
	visits.inFlight = true
	var all sync.WaitGroup
	for range 2 {
		all.Go(func() {
			if _, err := visits.Add(t.Context(), 1); !errors.Is(err, ErrTypeMismatch) {
				t.Errorf("got %v", err)
			}
		})
	}
	waitUntil(t, "both additions are queued", func() bool {
		visits.mu.Lock()
		defer visits.mu.Unlock()
		return len(visits.waiting) == 1 && visits.waiting[0].amount == 2
	})
	visits.next()
	all.Wait()
	if got, err := visits.Add(t.Context(), 5); got != 5 || err != nil {
		t.Errorf("the next call: got %d, %v", got, err)
	}
}

func TestDataTypesEncodeChanges(t *testing.T) {
	n := startNode(t, holding(new(kindredv1.MergedValue)))
	c := dialNodes(t, []*fakeNode{n})
	ctx, page := t.Context(), WithField("page", "sub")
	_, maximum := c.Maximum("b", "k", page).Offer(ctx, 7)
	_, minimum := c.Minimum("b", "k", page).Offer(ctx, -7)
	if err := errors.Join(maximum, minimum,
		c.Set("b", "k", page).Add(ctx, "red", "\xff"),
		c.Set("b", "k", page).Remove(ctx, "red"),
		c.Set("b", "k", page).Add(ctx), // An empty add makes no call.
		c.Flag("b", "k", page).Enable(ctx),
		c.Flag("b", "k", page).Disable(ctx),
		c.Register("b", "k", page).Assign(ctx, Value{Data: []byte("x"), ContentType: "text/plain"}),
	); err != nil {
		t.Fatal(err)
	}
	want := []*kindredv1.Change{
		{Change: &kindredv1.Change_AtLeast{AtLeast: 7}},
		{Change: &kindredv1.Change_AtMost{AtMost: -7}},
		{Change: &kindredv1.Change_Set{Set: &kindredv1.SetChange{Add: [][]byte{[]byte("red"), {0xff}}}}},
		{Change: &kindredv1.Change_Set{Set: &kindredv1.SetChange{Remove: [][]byte{[]byte("red")}}}},
		{Change: &kindredv1.Change_Flag{Flag: true}},
		{Change: &kindredv1.Change_Flag{Flag: false}},
		{Change: &kindredv1.Change_Assign{Assign: &kindredv1.Value{Data: []byte("x"), ContentType: "text/plain"}}},
	}
	sent := requests[*kindredv1.UpdateRequest](n)
	if len(sent) != len(want) {
		t.Fatalf("%d calls, want %d", len(sent), len(want))
	}
	for i, r := range sent {
		want[i].Path = []string{"page", "sub"}
		if len(r.GetChanges()) != 1 || !proto.Equal(r.GetChanges()[0], want[i]) {
			t.Errorf("got %v, want %v", r.GetChanges(), want[i])
		}
	}
	for _, err := range []error{
		c.Flag("b", "k", WithField("\xff")).Enable(ctx),
		c.Register("b", "k").Assign(ctx, Value{ContentType: "\xff"}),
	} {
		if !errors.Is(err, ErrInvalidRequest) {
			t.Errorf("invalid UTF-8: got %v", err)
		}
	}
}

// readAll reads a field as each data type.
func readAll(t *testing.T, c *Client, opts ...DataTypeOption) []any {
	t.Helper()
	ctx := t.Context()
	count, err1 := c.Counter("b", "k", opts...).Value(ctx)
	members, err2 := c.Set("b", "k", opts...).Members(ctx)
	red, err3 := c.Set("b", "k", opts...).Contains(ctx, "red")
	enabled, err4 := c.Flag("b", "k", opts...).Enabled(ctx)
	value, err5 := c.Register("b", "k", opts...).Value(ctx)
	largest, offered, err6 := c.Maximum("b", "k", opts...).Value(ctx)
	smallest, _, err7 := c.Minimum("b", "k", opts...).Value(ctx)
	if err := errors.Join(err1, err2, err3, err4, err5, err6, err7); err != nil {
		t.Fatal(err)
	}
	return []any{count, members, red, enabled, value, largest, offered, smallest}
}

func TestDataTypesReadTheirField(t *testing.T) {
	page := &kindredv1.MergedValue{
		Count:   proto.Int64(math.MinInt64),
		Set:     &kindredv1.Members{Members: [][]byte{[]byte("blue"), []byte("red")}},
		Flag:    proto.Bool(true),
		Assign:  &kindredv1.Value{Data: []byte("x")},
		AtLeast: proto.Int64(math.MaxInt64),
		AtMost:  proto.Int64(-7),
	}
	n := startNode(t, holding(&kindredv1.MergedValue{Fields: map[string]*kindredv1.MergedValue{"page": page}}))
	// The counter would read as 0 if this default were applied.
	c := dialNodes(t, []*fakeNode{n}, WithReadOptions(WithoutData()))
	want := []any{int64(math.MinInt64), []string{"blue", "red"}, true, true, &Value{Data: []byte("x")}, int64(math.MaxInt64), true, int64(-7)}
	if got := readAll(t, c, WithField("page")); !reflect.DeepEqual(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
	for _, r := range requests[*kindredv1.GetRequest](n) {
		if r.GetOptions().GetOmitData() {
			t.Errorf("read without data: %v", r)
		}
	}
	nothing := []any{int64(0), []string{}, false, false, (*Value)(nil), int64(0), false, int64(0)}
	if got := readAll(t, c, WithField("page", "none")); !reflect.DeepEqual(got, nothing) {
		t.Errorf("missing field: got %v", got)
	}
	empty := dialNodes(t, []*fakeNode{startNode(t, func(*fakeNode) {})})
	if got := readAll(t, empty); !reflect.DeepEqual(got, nothing) {
		t.Errorf("absent key: got %v", got)
	}
}

func TestValueTooLargeForResponseIsReadSeparately(t *testing.T) {
	n := startNode(t, func(n *fakeNode) {
		holding(&kindredv1.MergedValue{Count: proto.Int64(9)})(n)
		n.onUpdate = func(context.Context, *kindredv1.UpdateRequest) (*kindredv1.UpdateResponse, error) {
			return &kindredv1.UpdateResponse{Context: []byte("written")}, nil
		}
	})
	if got, err := dialNodes(t, []*fakeNode{n}).Counter("b", "k").Add(t.Context(), 1); got != 9 || err != nil {
		t.Fatalf("got %d, %v", got, err)
	}
	if got := requests[*kindredv1.GetRequest](n)[0].GetOptions().GetMinContext(); string(got) != "written" {
		t.Errorf("the read may miss the change, because its minimum context is %q", got)
	}
}

func TestTypeMismatch(t *testing.T) {
	count := merged(&kindredv1.MergedValue{Count: proto.Int64(1)})
	n := startNode(t, func(n *fakeNode) {
		n.onGet = func(context.Context, *kindredv1.GetRequest) (*kindredv1.GetResponse, error) { return count, nil }
		n.onBatchGet = func(_ *kindredv1.BatchGetRequest, stream grpc.ServerStreamingServer[kindredv1.BatchGetResponse]) error {
			return stream.Send(&kindredv1.BatchGetResponse{Result: count})
		}
		n.onPipeline = func(stream grpc.BidiStreamingServer[kindredv1.PipelineRequest, kindredv1.PipelineResponse]) error {
			r, err := stream.Recv()
			if err != nil {
				return err
			}
			result := &kindredv1.OperationResult{Id: r.GetOperations()[0].GetId(), Result: &kindredv1.OperationResult_Get{Get: count}}
			if err := stream.Send(&kindredv1.PipelineResponse{Results: []*kindredv1.OperationResult{result}}); err != nil {
				return err
			}
			<-stream.Context().Done()
			return nil
		}
	})
	c := dialNodes(t, []*fakeNode{n})
	_, get := c.Get(t.Context(), "b", "k")
	pipeline := c.Pipeline()
	_, piped := pipeline.Get(t.Context(), "b", "k").Result()
	failures := map[string]error{"Get": get, "Pipeline.Get": piped}
	if err := pipeline.Close(); err != nil {
		t.Error(err)
	}
	for item := range c.BatchGet(t.Context(), []Key{{"b", "k"}}) {
		failures["BatchGet"] = item.Err
	}
	put := startNode(t, func(n *fakeNode) {
		n.onGet = func(context.Context, *kindredv1.GetRequest) (*kindredv1.GetResponse, error) {
			return found("c", "x"), nil
		}
	})
	_, failures["Counter.Value"] = dialNodes(t, []*fakeNode{put}).Counter("b", "k").Value(t.Context())
	for name, err := range failures {
		if e := asError(t, err); !errors.Is(err, ErrTypeMismatch) || e.Code != codes.FailedPrecondition || e.Attempts != 1 || e.Detail.Context.IsZero() {
			t.Errorf("%s: got %+v", name, e)
		}
	}
}
