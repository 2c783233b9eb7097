package kindred

import (
	"context"
	"iter"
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
	request  *kindredv1.WatchRequest
	keys     *kindredv1.KeyRange
	hasRange bool
	key      *string
	token    string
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
// [WithIncludeCurrent], and the watch reports a [*Gap] whenever it reconnects.
func WithReportExpiry() WatchOption {
	return watchOption(func(s *watchSettings) { s.request.IncludeCurrent, s.request.ReportExpiry = true, proto.Bool(true) })
}

// WithWatchConsistency sets the level of the reads that [Synced] refers to. It matters only in a cluster with regions.
// The default is the bucket's read level.
func WithWatchConsistency(level Consistency) WatchOption {
	return watchOption(func(s *watchSettings) { s.request.Consistency = kindredv1.ConsistencyLevel(level).Enum() })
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
	// Replayed is true if the change was redelivered because the watch switched to another replica. You may already
	// have seen a newer state of the key.
	Replayed bool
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

// A Watch streams changes to keys. It is not safe for concurrent use.
type Watch struct {
	client        *Client
	request       *kindredv1.WatchRequest
	invalid       error
	completeUntil time.Time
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
	w := &Watch{client: c, request: s.request, invalid: op.invalidKey()}
	if s.key == nil {
		s.request.Target = &kindredv1.WatchRequest_Range{Range: s.keys}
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

// All yields events until the loop exits or ctx is done. If a node fails, the watch resumes on another node. The watch
// fails if it cannot resume within the client's timeout (see [WithTimeout]). A later loop continues from
// [Watch.ResumeToken].
func (w *Watch) All(ctx context.Context) iter.Seq2[WatchEvent, error] {
	return func(yield func(WatchEvent, error) bool) {
		err := w.invalid
		if err == nil {
			op := operation{name: "watch", spread: true}
			err = follow(ctx, w.client, op, watchKind, w.open, func(m *kindredv1.WatchResponse) bool {
				for _, event := range eventsOf(m) {
					if !yield(event, nil) {
						return false
					}
				}
				w.request.ResumeToken = m.GetResumeToken()
				if until := m.GetCompleteUntil(); until != nil {
					w.completeUntil = until.AsTime()
				}
				return true
			})
		}
		if err != nil {
			yield(nil, err)
		}
	}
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
