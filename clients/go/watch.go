package kindred

import (
	"cmp"
	"context"
	"iter"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	kindredv1 "github.com/kindred-db/kindred/clients/go/gen/kindred/v1"
)

// A WatchOption configures a [Watch].
type WatchOption interface {
	applyToWatch(*watchSettings)
}

// A ReadWatchOption applies to reads, scans and watches.
type ReadWatchOption interface {
	ReadOption
	WatchOption
}

type watchSettings struct {
	request            *kindredv1.WatchRequest
	keys               *kindredv1.KeyRange
	hasRange           bool
	key                *string
	token              string
	onConnectionChange func(error)
}

// WithKey watches a single key instead of a range, group or bucket.
func WithKey(key string) WatchOption {
	return watchOption(func(s *watchSettings) { s.key = &key })
}

// WithIncludeCurrent makes a watch deliver the current state of all its keys at the start and after every gap.
func WithIncludeCurrent() WatchOption {
	return watchOption(func(s *watchSettings) { s.request.IncludeCurrent = true })
}

// WithReportExpiry makes a watch report a key as absent as soon as it or its lease expires. It implies
// [WithIncludeCurrent], and the watch can report a [*Gap] whenever it reconnects.
func WithReportExpiry() WatchOption {
	return watchOption(func(s *watchSettings) { s.request.IncludeCurrent, s.request.ReportExpiry = true, proto.Bool(true) })
}

// WithWatchConsistency sets the level of the reads that [Synced] refers to. It matters only in a cluster with regions.
// The default is the bucket's read level.
func WithWatchConsistency(level Consistency) WatchOption {
	return watchOption(func(s *watchSettings) { s.request.Consistency = kindredv1.ConsistencyLevel(level).Enum() })
}

// OnConnectionChange makes a watch call notify with the error when it loses its connection, and with nil once it has one
// again. The watch notices either only while your loop waits for an event.
func OnConnectionChange(notify func(err error)) WatchOption {
	return watchOption(func(s *watchSettings) { s.onConnectionChange = notify })
}

type watchOption func(*watchSettings)

func (f watchOption) applyToWatch(s *watchSettings) { f(s) }

type withoutData struct{ readOption }

func (withoutData) applyToWatch(s *watchSettings) { s.request.OmitData = true }

// A WatchEvent is a [*KeyChange], a [*Gap] or a [*Synced]. Use a type switch to distinguish them.
type WatchEvent interface{ isWatchEvent() }

// A KeyChange reports a key's current state, including siblings. State is [*Absent] if the key was deleted. A watch may
// skip intermediate states, and may deliver a state twice.
type KeyChange struct {
	Key   string
	State GetResult
	// Replayed is true if the watch has switched to another replica, so you may have seen this state.
	Replayed bool
	// Group is the key's group, or "" if it has none.
	Group string
}

// A Gap means that the watch may have missed changes. With [WithIncludeCurrent], the watch then redelivers every
// existing key, followed by [*Synced]. Any key that was not redelivered no longer exists. Without that option, wait for
// [*Synced] and then reread the keys.
type Gap struct{}

// Synced means that the watch has caught up. It is delivered once after the watch starts, and once after every gap.
// Every write made before this event is either delivered by the watch or visible to a quorum read at the watch's level.
type Synced struct{}

func (*KeyChange) isWatchEvent() {}
func (*Gap) isWatchEvent()       {}
func (*Synced) isWatchEvent()    {}

// A Watch streams changes to keys. Only [Watch.DisconnectedSince] is safe for concurrent use.
type Watch struct {
	client             *Client
	bucket             string
	onConnectionChange func(error)
	// started is true once a node has sent a message.
	started           bool
	disconnectedSince atomic.Pointer[time.Time]
	request           *kindredv1.WatchRequest
	invalid           error
	completeUntil     time.Time
}

// Watch returns a stream of the changes that any client makes to a key, range, group or bucket:
//
//	for event, err := range client.Watch("default", kindred.WithPrefix("order/")).All(ctx) {
func (c *Client) Watch(bucket string, opts ...WatchOption) *Watch {
	s := &watchSettings{request: new(kindredv1.WatchRequest), keys: allKeys(bucket)}
	for _, opt := range opts {
		opt.applyToWatch(s)
	}
	op := operation{name: "watch", key: Key{Bucket: bucket}}
	w := &Watch{client: c, bucket: bucket, onConnectionChange: s.onConnectionChange, request: s.request, invalid: op.invalidKey()}
	if s.key == nil {
		s.request.Target = &kindredv1.WatchRequest_Range{Range: scoped(s.keys)}
	} else {
		s.request.Target = &kindredv1.WatchRequest_Key{Key: Key{bucket, *s.key}.proto()}
		if s.hasRange {
			w.invalid = invalidArgument(op, "target", "specify a key or a range, not both")
		}
	}
	if token, err := tokenBytes(op, s.token); err != nil {
		w.invalid = err
	} else {
		s.request.ResumeToken = token
	}
	return w
}

// All yields events until the loop exits or ctx is done. It fails if no node accepts the watch within the client's timeout
// (see [WithTimeout]). After that, it reconnects for as long as necessary, and only an error that a read wouldn't retry
// ends it. A later loop continues from [Watch.ResumeToken].
func (w *Watch) All(ctx context.Context) iter.Seq2[WatchEvent, error] {
	return func(yield func(WatchEvent, error) bool) {
		err := w.follow(ctx, func(m *kindredv1.WatchResponse) bool {
			for _, event := range eventsOf(m) {
				if !yield(event, nil) {
					return false
				}
			}
			return true
		})
		if err != nil {
			yield(nil, err)
		}
	}
}

// follow calls take for each message until it returns false.
func (w *Watch) follow(ctx context.Context, take func(*kindredv1.WatchResponse) bool) error {
	if w.invalid != nil {
		return w.invalid
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	w.client.followMembers(ctx, w.bucket)
	kind := watchKind
	kind.endless = func() bool { return w.started }
	kind.failed = func(err *Error) {
		if w.started && w.disconnectedSince.CompareAndSwap(nil, new(time.Now())) && w.onConnectionChange != nil {
			w.onConnectionChange(err)
		}
	}
	return follow(ctx, w.client, operation{name: "watch", spread: true}, kind, w.open, func(m *kindredv1.WatchResponse) bool {
		w.started = true
		if w.disconnectedSince.Swap(nil) != nil && w.onConnectionChange != nil {
			w.onConnectionChange(nil)
		}
		if !take(m) {
			return false
		}
		w.request.ResumeToken = m.GetResumeToken()
		if until := m.GetCompleteUntil(); until != nil {
			w.completeUntil = until.AsTime()
		}
		return true
	})
}

// DisconnectedSince returns when the watch lost its connection, or the zero time while it has one.
func (w *Watch) DisconnectedSince() time.Time {
	return *cmp.Or(w.disconnectedSince.Load(), new(time.Time))
}

func (w *Watch) open(ctx context.Context, conn grpc.ClientConnInterface) (grpc.ServerStreamingClient[kindredv1.WatchResponse], error) {
	return kindredv1.NewWatchServiceClient(conn).Watch(ctx, w.request)
}

func eventsOf(m *kindredv1.WatchResponse) []WatchEvent {
	var events []WatchEvent
	if m.GetGap() {
		events = append(events, new(Gap))
	}
	for _, change := range m.GetChanges() {
		events = append(events, &KeyChange{
			Key: nameOf(change.GetKey()), State: stateFromProto(change.GetState()), Replayed: change.GetReplayed(),
			Group: string(change.GetKey().GetGroup()),
		})
	}
	if m.GetSynced() {
		events = append(events, new(Synced))
	}
	return events
}

// ResumeToken returns a token that marks the watch's current position. Pass it to [WithResumeToken] to continue in a
// new watch, through any node. The new watch may repeat the most recent events.
func (w *Watch) ResumeToken() string { return tokenText(w.request.GetResumeToken()) }

// CompleteUntil returns the time up to which the watch is complete. The watch has delivered every write that any
// replica accepted between the start of the watch and that time. The time is typically 10 to 20 seconds in the past. It
// is zero if the server has not reported one yet.
func (w *Watch) CompleteUntil() time.Time { return w.completeUntil }
