package kindred

import (
	"context"
	"errors"
	"fmt"
	"runtime/pprof"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/types/known/timestamppb"

	kindredv1 "github.com/kindred-db/kindred/clients/go/gen/kindred/v1"
)

type watchStream = grpc.ServerStreamingServer[kindredv1.WatchResponse]

func TestWatchDeliversEventsAndResumes(t *testing.T) {
	changes := []*kindredv1.KeyChange{{Key: &kindredv1.Key{Key: []byte("a")}, State: absent("context"), Replayed: true}}
	n := startNode(t, func(n *fakeNode) {
		n.onWatch = func(r *kindredv1.WatchRequest, stream watchStream) error {
			if len(r.GetResumeToken()) == 0 {
				return errors.Join(
					stream.Send(&kindredv1.WatchResponse{ResumeToken: []byte("begun")}),
					stream.Send(&kindredv1.WatchResponse{Synced: true, ResumeToken: []byte("synced")}),
					failing(codes.Unavailable, notApplied(ReasonNodeDraining)),
				)
			}
			return errors.Join(
				stream.Send(&kindredv1.WatchResponse{
					Gap: true, Changes: changes, Synced: true, CompleteUntil: &timestamppb.Timestamp{Seconds: 1}, ResumeToken: []byte("3"),
				}),
				stream.Send(&kindredv1.WatchResponse{Changes: changes, ResumeToken: []byte("4")}),
			)
		}
	})
	watch := dialNodes(t, []*fakeNode{n}).Watch("b", WithKey("a"), WithIncludeCurrent(), WithoutData())
	var kinds []string
	for event, err := range watch.All(t.Context()) {
		if err != nil {
			t.Fatal(err)
		}
		if change, ok := event.(*KeyChange); ok && !change.Replayed {
			t.Errorf("got %+v", change)
		}
		if kinds = append(kinds, fmt.Sprintf("%T", event)[len("*kindred."):]); len(kinds) == 5 {
			break
		}
	}
	if !slices.Equal(kinds, []string{"Synced", "Gap", "KeyChange", "Synced", "KeyChange"}) {
		t.Errorf("got %q", kinds)
	}
	if watch.ResumeToken() != tokenText([]byte("3")) || watch.CompleteUntil().Unix() != 1 {
		t.Errorf("%+v", watch)
	}
	sent := requests[*kindredv1.WatchRequest](n)
	if len(sent) != 2 || string(sent[1].GetResumeToken()) != "synced" {
		t.Fatalf("got requests %v", sent)
	}
	if r := sent[0]; string(r.GetKey().GetKey()) != "a" || !r.GetIncludeCurrent() || !r.GetOmitData() {
		t.Errorf("got request %v", r)
	}
}

func TestWatchEndsOnCancelOrClientClose(t *testing.T) {
	n := startNode(t, func(n *fakeNode) {
		n.onWatch = func(_ *kindredv1.WatchRequest, stream watchStream) error {
			err := stream.Send(&kindredv1.WatchResponse{Synced: true})
			<-stream.Context().Done()
			return err
		}
	})
	c := dialNodes(t, []*fakeNode{n})
	interruptedBy := func(ctx context.Context, end func()) (last error) {
		for _, err := range c.Watch("b").All(ctx) {
			end()
			last = err
		}
		return last
	}
	ctx, cancel := context.WithCancel(t.Context())
	if err := interruptedBy(ctx, cancel); !errors.Is(err, context.Canceled) {
		t.Error(err)
	}
	if err := interruptedBy(t.Context(), func() { c.Close() }); !errors.Is(err, ErrClosed) {
		t.Error(err)
	}
	for _, err := range c.Watch("b", WithKey("a"), WithPrefix("a")).All(t.Context()) {
		if asError(t, err).Detail.Field != "target" {
			t.Error(err)
		}
	}
}

func TestWatchReopensWhenItsTokenExpires(t *testing.T) {
	n := startNode(t, func(n *fakeNode) {
		n.onWatch = func(r *kindredv1.WatchRequest, stream watchStream) error {
			// The third call is rejected before its first message.
			if token := r.GetResumeToken(); len(token) < 2 {
				if err := stream.Send(&kindredv1.WatchResponse{Synced: true, ResumeToken: append(token, 'x')}); err != nil {
					return err
				}
			}
			return failing(codes.Unauthenticated, notApplied(ReasonUnspecified))
		}
	})
	var last error
	for _, last = range dialNodes(t, []*fakeNode{n}).Watch("b").All(t.Context()) {
	}
	if calls := len(requests[*kindredv1.WatchRequest](n)); asError(t, last).Code != codes.Unauthenticated || calls != 3 {
		t.Errorf("got %v after %d calls", last, calls)
	}
}

func TestBucketWatchReportsGapsAndInvalidValues(t *testing.T) {
	change := func(key string, state *kindredv1.GetResponse) *kindredv1.KeyChange {
		return &kindredv1.KeyChange{Key: &kindredv1.Key{Key: []byte(key)}, State: state}
	}
	n := startNode(t, func(n *fakeNode) {
		n.onWatch = func(_ *kindredv1.WatchRequest, stream watchStream) error {
			return stream.Send(&kindredv1.WatchResponse{Gap: true, Synced: true, Changes: []*kindredv1.KeyChange{
				change("a", found("c", "1")), change("b", absent("c")), change("c", conflict("c", "1", "2")), change("d", found("c", "{")),
			}})
		}
	})
	want := []Event[int]{
		{Kind: EventGap}, {Kind: EventPut, Key: "a", Value: 1}, {Kind: EventDelete, Key: "b"}, {Key: "c"}, {Key: "d"}, {Kind: EventSynced},
	}
	var got []Event[int]
	for event, err := range NewBucket[int](dialNodes(t, []*fakeNode{n}), "").Watch(t.Context(), "") {
		if (err != nil) != (event.Kind == 0) || errors.Is(err, ErrConflict) != (event.Key == "c") {
			t.Errorf("got %+v, %v", event, err)
		}
		if got = append(got, event); len(got) == len(want) {
			break
		}
	}
	if !slices.Equal(got, want) {
		t.Errorf("got %+v", got)
	}
}

func TestCanceledStreamsLeaveNothingBehind(t *testing.T) {
	var open atomic.Int32
	serve := func(stream grpc.ServerStream, message any) error {
		open.Add(1)
		defer open.Add(-1)
		err := stream.SendMsg(message)
		<-stream.Context().Done()
		return err
	}
	configure := func(n *fakeNode) {
		n.onWatch = func(_ *kindredv1.WatchRequest, s watchStream) error {
			return serve(s, &kindredv1.WatchResponse{Synced: true})
		}
		n.onScan = func(_ *kindredv1.ScanRequest, s scanStream) error { return serve(s, page("a", "after a", false)) }
	}
	c := dialNodes(t, []*fakeNode{startNode(t, configure), startNode(t, configure)})
	for _, e := range c.endpoints.all {
		e.streams.idleTimeout, e.watches.idleTimeout = 0, 0
	}
	hasGoroutines := func() bool {
		var profile strings.Builder
		return pprof.Lookup("goroutine").WriteTo(&profile, 1) != nil || strings.Contains(profile.String(), "canceled streams")
	}
	// A goroutine inherits the labels of the one that starts it.
	pprof.Do(t.Context(), pprof.Labels("test", "canceled streams"), func(ctx context.Context) {
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
		for range c.Watch("b").All(ctx) {
			for range c.Scan("b").All(ctx) {
				if ctx.Err() == nil && (open.Load() != 2 || !hasGoroutines()) {
					t.Error("the test doesn't see the open streams")
				}
				cancel()
			}
		}
	})
	waitUntil(t, "the streams and their goroutines have ended", func() bool { return open.Load() == 0 && !hasGoroutines() })
}
