package kindred

import (
	"context"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/types/known/timestamppb"

	kindredv1 "github.com/kindred-db/kindred/clients/go/gen/kindred/v1"
)

// A Point is a place in the history of a key. Create it with [AtTime] or [AtVersion]. As an option of [Client.History], it
// selects the entries that made up the key's state there. As an option of [Client.Revert], it is the state to restore.
type Point struct{ message *kindredv1.HistoryPoint }

// AtTime returns the point for a time, which can't be in the future.
func AtTime(t time.Time) Point {
	return Point{&kindredv1.HistoryPoint{Point: &kindredv1.HistoryPoint_Time{Time: timestamppb.New(t)}}}
}

// AtVersion returns the point right after the write with this [HistoryEntry.Version].
func AtVersion(version string) Point {
	return Point{&kindredv1.HistoryPoint{Point: &kindredv1.HistoryPoint_Version{Version: strings.ToValidUTF8(version, "?")}}}
}

// A HistoryOption is a [Point] or the result of [Newest].
type HistoryOption interface {
	applyToHistory(*kindredv1.GetHistoryRequest)
}

func (p Point) applyToHistory(r *kindredv1.GetHistoryRequest) { r.At = p.message }

// Newest limits a history to its newest n entries. If n is less than 1, there is no limit.
func Newest(n int) HistoryOption { return newestOption(n) }

type newestOption int

func (n newestOption) applyToHistory(r *kindredv1.GetHistoryRequest) {
	r.Limit = uint32(min(max(n, 0), math.MaxInt32))
}

// A HistoryCut says why a history doesn't reach further back.
type HistoryCut int32

const (
	// CutNone means that no write is missing within [HistorySettings.Age].
	CutNone = HistoryCut(kindredv1.GetHistoryResponse_CUT_UNSPECIFIED)
	// CutCount means that the key has had more writes than [HistorySettings.Writes].
	CutCount = HistoryCut(kindredv1.GetHistoryResponse_CUT_COUNT)
	// CutAge means that earlier writes are older than [HistorySettings.Age], or than the bucket's history.
	CutAge = HistoryCut(kindredv1.GetHistoryResponse_CUT_AGE)
	// CutBytes means that the entries have reached the limit of about 1 MiB for each key.
	CutBytes = HistoryCut(kindredv1.GetHistoryResponse_CUT_BYTES)
	// CutPurge means that a delete with [WithPurge] has erased the earlier writes.
	CutPurge = HistoryCut(kindredv1.GetHistoryResponse_CUT_PURGE)
)

// String returns the name of the cut in the API, for example "COUNT".
func (c HistoryCut) String() string { return enumName("CUT_", kindredv1.GetHistoryResponse_Cut(c)) }

// A HistoryEntry is one write in the history of a key.
type HistoryEntry[T any] struct {
	// Version names the write for [AtVersion]. In a linearizable bucket, it is the revision in decimal.
	Version   string
	WrittenAt time.Time
	// Author is the authenticated identity of the writer, or "" if it had none.
	Author string
	// IsCurrent is true if no later write has replaced this one.
	IsCurrent bool
	Deleted   bool
	// Value is the zero value if Deleted is true or Err is set.
	Value T
	// Err says why a typed bucket can't decode the value.
	Err error
	// ExpireTime is zero if the value never expires.
	ExpireTime time.Time
}

// A History holds the writes of one key.
type History[T any] struct {
	// Entries are sorted newest first.
	Entries []HistoryEntry[T]
	// Reaches is the earliest time for which the history knows the key's state.
	Reaches time.Time
	Cut     HistoryCut
	// Context covers the key's current state.
	Context CausalContext
}

// History returns the writes of a key. The bucket must have [HistorySettings].
func (c *Client) History(ctx context.Context, bucket, key string, opts ...HistoryOption) (History[Value], error) {
	return readHistory(ctx, c, Key{bucket, key}, opts, func(value Value) (Value, error) { return value, nil })
}

// History is like [Client.History], but decodes the values.
func (b *Bucket[T]) History(ctx context.Context, key string, opts ...HistoryOption) (History[T], error) {
	return readHistory(ctx, b.client, Key{b.name, key}, opts, func(stored Value) (T, error) {
		value, _, err := b.decode(key, &stored)
		return value, err
	})
}

// GetAt returns the value that a key had at a point. If it had siblings, the bucket needs [Bucket.WithResolver].
func (b *Bucket[T]) GetAt(ctx context.Context, key string, at Point) (value T, found bool, err error) {
	if at.message == nil {
		return value, false, invalidArgument(operation{name: "history"}, "at", "must come from AtTime or AtVersion")
	}
	history, err := b.History(ctx, key, at)
	var values []T
	for _, entry := range slices.Backward(history.Entries) {
		if entry.Err != nil {
			return value, false, entry.Err
		}
		if !entry.Deleted {
			values = append(values, entry.Value)
		}
	}
	switch {
	case len(values) == 0:
		return value, false, err
	case len(history.Entries) == 1:
		return values[0], true, nil
	case b.merge == nil:
		return value, false, b.failure("read", key, fmt.Errorf("%w: it had siblings; merge them with Bucket.WithResolver", ErrConflict))
	}
	merged, err := b.merge(values)
	if err != nil {
		return value, false, b.failure("resolve the siblings of", key, err)
	}
	return merged, true, nil
}

func readHistory[T any](ctx context.Context, c *Client, key Key, opts []HistoryOption, decode func(Value) (T, error)) (History[T], error) {
	op := operation{name: "history", key: key}
	if err := op.invalidKey(); err != nil {
		return History[T]{}, err
	}
	response, err := withDefaults(ctx, c, key, func(linearizable bool) (*kindredv1.GetHistoryResponse, error) {
		// Of the client's default read options, only the consistency level applies to a history.
		options := &kindredv1.ReadOptions{Strength: c.readOptions(linearizable, nil).GetStrength()}
		request := &kindredv1.GetHistoryRequest{Key: key.proto(), Options: options}
		for _, opt := range opts {
			opt.applyToHistory(request)
		}
		return invoke(ctx, c, op, func(ctx context.Context, conn grpc.ClientConnInterface, to grpc.CallOption) (*kindredv1.GetHistoryResponse, error) {
			return kindredv1.NewHistoryServiceClient(conn).GetHistory(ctx, request, to)
		})
	})
	if err != nil {
		return History[T]{}, err
	}
	history := History[T]{Reaches: timeOf(response.GetReaches()), Cut: HistoryCut(response.GetCut()), Context: CausalContext{response.GetContext()}}
	for _, e := range response.GetEntries() {
		entry := HistoryEntry[T]{
			Version: e.GetVersion(), WrittenAt: timeOf(e.GetWrittenAt()), Author: e.GetAuthor(), IsCurrent: e.GetCurrent(),
			Deleted: e.GetValue() == nil, ExpireTime: timeOf(e.GetExpireTime()),
		}
		if !entry.Deleted {
			entry.Value, entry.Err = decode(valueFromProto(e.GetValue()))
		}
		history.Entries = append(history.Entries, entry)
	}
	return history, nil
}

// timeOf returns the zero time for a timestamp that isn't set.
func timeOf(t *timestamppb.Timestamp) time.Time {
	if t == nil {
		return time.Time{}
	}
	return t.AsTime()
}
