package kindred

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"
	"sync"

	"google.golang.org/grpc/codes"

	kindredv1 "github.com/kindred-db/kindred/clients/go/gen/kindred/v1"
)

const (
	// batchKeysMax is the server's limit on the keys in one batch.
	batchKeysMax = 1000
	// batchesInFlightMax limits the concurrent batches of one call to GetMany.
	batchesInFlightMax = 4
	// touchesMax limits the attempts of Touch, because other writers can add siblings after each merge.
	touchesMax = 3
)

// A Codec converts between the values of a [Bucket] and bytes. It must be safe for concurrent use.
type Codec[T any] interface {
	Encode(value T) ([]byte, error)
	Decode(data []byte) (T, error)
	// ContentType returns the [Value.ContentType] to store with each value.
	ContentType() string
}

// A Bucket reads and writes values of type T in one bucket or key group. It is safe for concurrent use.
//
// Every read merges a key's siblings with the resolver (see [Bucket.WithResolver]). If there is no resolver, the read
// fails with a [*ConflictError], so a conflict is never mistaken for an absent key. Reads never write.
type Bucket[T any] struct {
	client    *Client
	name      string
	codec     Codec[T]
	merge     func(values []T) (T, error)
	local     *bool // Whether range deletions are local.
	ungrouped bool
}

// NewBucket returns a handle that stores values as JSON. It does not contact the cluster or create the bucket; see
// [Client.EnsureBucket].
//
//	carts := kindred.NewBucket[Cart](client, "carts").WithResolver(mergeCarts)
func NewBucket[T any](client *Client, name string) *Bucket[T] {
	return &Bucket[T]{client: client, name: name, codec: jsonCodec[T]{}}
}

// WithResolver returns a copy of b that merges siblings with the given function, such as [LastValue]. The function
// receives at least one value, oldest first and without deletions. It must follow the rules for a [Resolver]. By
// default, a Bucket uses the resolver that [WithResolver] set for the client.
func (b *Bucket[T]) WithResolver(merge func(values []T) (T, error)) *Bucket[T] {
	return &Bucket[T]{b.client, b.name, b.codec, merge, b.local, b.ungrouped}
}

// WithCodec returns a copy of b that uses codec, such as [BytesCodec] or [TextCodec], instead of JSON.
func (b *Bucket[T]) WithCodec(codec Codec[T]) *Bucket[T] {
	return &Bucket[T]{b.client, b.name, codec, b.merge, b.local, b.ungrouped}
}

// WithoutGroups returns a copy of b whose calls on the whole bucket leave out the keys in its groups.
func (b *Bucket[T]) WithoutGroups() *Bucket[T] {
	other := *b
	other.ungrouped = true
	return &other
}

// scope narrows a range of the bucket as [Bucket.WithoutGroups] requires.
func (b *Bucket[T]) scope(keys *kindredv1.KeyRange) {
	if b.ungrouped {
		leaveOutGroups(keys)
	}
}

// Get reads a key. If the key is absent, found is false and value is the zero value.
func (b *Bucket[T]) Get(ctx context.Context, key string, opts ...ReadOption) (value T, found bool, err error) {
	state, err := b.client.Get(ctx, b.name, key, append(slices.Clip(opts), readAllVersions)...)
	if err != nil {
		return value, false, err
	}
	return b.resolve(key, state)
}

// Has reports whether a key exists, without fetching or decoding its value.
func (b *Bucket[T]) Has(ctx context.Context, key string, opts ...ReadOption) (bool, error) {
	state, err := b.client.Get(ctx, b.name, key, append(slices.Clip(opts), readAllVersions, WithoutData())...)
	if err != nil {
		return false, err
	}
	if _, siblings := state.(*Conflict); siblings && b.merge == nil && b.resolver(false) != nil {
		// The client's resolver can pick a deletion.
		_, found, err := b.Get(ctx, key, opts...)
		return found, err
	}
	_, absent := state.(*Absent)
	return !absent, nil
}

// GetMany reads any number of keys and returns their values in the same order, with nil for each absent key. If any key
// fails, the whole call fails.
func (b *Bucket[T]) GetMany(ctx context.Context, keys []string, opts ...ReadOption) ([]*T, error) {
	opts = append(slices.Clip(opts), readAllVersions)
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var (
		states  = make([]GetResult, len(keys))
		slots   = make(chan struct{}, batchesInFlightMax)
		batches sync.WaitGroup
		once    sync.Once
		failed  error
	)
	for start := 0; start < len(keys); start += batchKeysMax {
		batch := make([]Key, min(batchKeysMax, len(keys)-start))
		for i := range batch {
			batch[i] = Key{b.name, keys[start+i]}
		}
		slots <- struct{}{}
		batches.Go(func() {
			defer func() { <-slots }()
			for item := range b.client.BatchGet(ctx, batch, opts...) {
				if item.Err != nil {
					once.Do(func() { failed = fmt.Errorf("key %q: %w", batch[item.Index].Key, item.Err) })
					cancel()
					return
				}
				states[start+item.Index] = item.Result
			}
		})
	}
	if batches.Wait(); failed != nil {
		return nil, failed
	}
	values := make([]*T, len(keys))
	for i, state := range states {
		value, found, err := b.resolve(keys[i], state)
		if err != nil {
			return nil, err
		}
		if found {
			values[i] = &value
		}
	}
	return values, nil
}

// Put overwrites a key's value and expiry. Pass [WithTTL] to make the value expire. To change a value without losing
// concurrent writes, use [Bucket.Update].
func (b *Bucket[T]) Put(ctx context.Context, key string, value T, opts ...PutOption) error {
	encoded, err := b.encode(key, value)
	if err != nil {
		return err
	}
	_, err = b.client.Put(ctx, b.name, key, encoded, append([]PutOption{WithBlindWrite(Overwrite)}, opts...)...)
	return err
}

// PutIfAbsent stores a value and returns true, unless the key exists. It requires a linearizable bucket.
func (b *Bucket[T]) PutIfAbsent(ctx context.Context, key string, value T, opts ...PutOption) (stored bool, err error) {
	encoded, err := b.encode(key, value)
	if err != nil {
		return false, err
	}
	result, err := b.client.PutIfAbsent(ctx, b.name, key, encoded, opts...)
	if err != nil {
		return false, err
	}
	if result.Outcome == OutcomeUnknown {
		message := fmt.Sprintf("key %q exists, but an attempt that got no response may have created it", key)
		return false, &Error{Op: "put if absent", Code: codes.Aborted, Message: message, Outcome: OutcomeUnknown}
	}
	return result.Applied, nil
}

// Touch changes when a key expires, after merging any siblings. Pass [WithTTL], [WithExpireTime] or [WithoutExpiry].
func (b *Bucket[T]) Touch(ctx context.Context, key string, expiry TouchOption) (found bool, err error) {
	touched, err := b.touch(ctx, key, expiry)
	return touched != nil && touched.Applied, err
}

// GetAndTouch is like [Bucket.Touch], but also returns the key's value.
func (b *Bucket[T]) GetAndTouch(ctx context.Context, key string, expiry TouchOption) (value T, found bool, err error) {
	touched, err := b.touch(ctx, key, expiry, WithValue())
	if touched == nil {
		return value, false, err
	}
	return b.returned("touch", key, touched.Current)
}

// touch returns nil if it fails, or if the merge finds the key absent.
func (b *Bucket[T]) touch(ctx context.Context, key string, opts ...TouchOption) (*TouchResult, error) {
	for touches := 1; ; touches++ {
		touched, err := b.client.Touch(ctx, b.name, key, opts...)
		if !errors.Is(err, ErrConflict) || errors.Is(err, ErrOutcomeUnknown) || touches == touchesMax {
			return touched, err
		}
		u := b.client.newUpdate(Key{b.name, key}, nil, nil)
		u.change = func(merged *Value) (Change, error) {
			// In a last-write-wins bucket, writing back a single version could overwrite a newer one.
			if merged == nil || len(u.versions) < 2 {
				return Keep(), nil
			}
			return Store(*merged), nil
		}
		u.resolver, u.expiry = b.resolver(true), WithKeptExpiry()
		result, err := u.run(ctx)
		if conflict, ok := errors.AsType[*ConflictError](err); ok && conflict.Applied {
			continue // Only the merge was applied, so this error must not be reported as that of the touch.
		}
		if err != nil || result.Value == nil {
			return nil, err
		}
	}
}

// Delete deletes a key. Deleting an absent key is not an error.
func (b *Bucket[T]) Delete(ctx context.Context, key string, opts ...DeleteOption) error {
	_, err := b.client.Delete(ctx, b.name, key, append([]DeleteOption{WithBlindWrite(Overwrite)}, opts...)...)
	return err
}

// Take deletes a key and returns the value that it had. In a linearizable bucket, exactly one of several concurrent
// callers gets the value.
func (b *Bucket[T]) Take(ctx context.Context, key string) (value T, found bool, err error) {
	deleted, err := b.client.Delete(ctx, b.name, key, WithBlindWrite(Overwrite), WithPrevious())
	if err != nil {
		return value, false, err
	}
	return b.returned("take", key, deleted.Previous)
}

// returned is like resolve, but for the state that a successful write has found.
func (b *Bucket[T]) returned(op, key string, state GetResult) (value T, found bool, err error) {
	if value, found, err = b.resolve(key, state); err != nil {
		err = afterWrite(op, codes.FailedPrecondition, err)
	}
	return value, found, err
}

// Update reads a key, stores the result of the change function, and returns the key's new value. The function may be
// called more than once, and an error from it cancels the update. In a linearizable bucket, Update is a compare-and-set
// loop. See [Client.Update] for other buckets. Without a resolver, concurrent updates succeed but leave siblings, which
// only a reader with a resolver can read. With the JSON codec, the value keeps the fields and enum values that T doesn't
// know. If it's unclear whether an array item that has some was edited or removed, Update fails and writes nothing.
//
// The key keeps its expiry, and a new key gets the bucket's TTL. To set the expiry instead, pass [WithTTL] or
// [WithExpireTime].
func (b *Bucket[T]) Update(
	ctx context.Context, key string, change func(current T, found bool) (T, error), expiry ...ExpiryOption,
) (T, error) {
	var none, written T
	u := b.client.newUpdate(Key{b.name, key}, func(stored *Value) (Change, error) {
		current, found, err := b.decode(key, stored)
		if err != nil {
			return Keep(), err
		}
		if written, err = change(current, found); err != nil {
			return Keep(), err
		}
		encoded, err := b.encode(key, written)
		if codec, isJSON := b.codec.(jsonCodec[T]); isJSON && found && err == nil {
			encoded.Data, err = codec.keepUnknown(encoded.Data, stored.Data)
		}
		return Store(encoded), err
	}, nil)
	u.resolver, u.expiry = b.resolver(true), WithKeptExpiry()
	for _, opt := range expiry {
		u.expiry = opt
	}
	result, err := u.run(ctx)
	if err != nil {
		return none, err
	}
	// The result includes any concurrent writes that the update merged.
	value, found, err := b.decode(key, result.Value)
	if err != nil {
		return none, u.conflict(true, err)
	}
	if !found {
		return written, nil // The key has already been deleted or has expired.
	}
	return value, nil
}

// A KeyValue is a key and its value.
type KeyValue[T any] struct {
	Key   string
	Value T
}

// Keys yields the keys that start with prefix, without fetching their values. See [Scan] for the order and the
// guarantees. An error is final.
func (b *Bucket[T]) Keys(ctx context.Context, prefix string) iter.Seq2[string, error] {
	return func(yield func(string, error) bool) {
		b.ScanKeys(WithPrefix(prefix)).All(ctx)(yield)
	}
}

// List yields the keys that start with prefix, and their values. See [Scan] for the order and the guarantees. If a value
// can't be resolved or decoded, List yields its key with an error, and the loop may continue. Any other error is final.
func (b *Bucket[T]) List(ctx context.Context, prefix string) iter.Seq2[KeyValue[T], error] {
	return func(yield func(KeyValue[T], error) bool) {
		b.Scan(WithPrefix(prefix)).All(ctx)(yield)
	}
}

// Scan is like [Bucket.List], but takes bounds, a direction, a limit and a resume token:
//
//	for reading, err := range readings.Scan(kindred.WithReverse(), kindred.WithLimit(10)).All(ctx) {
func (b *Bucket[T]) Scan(opts ...ScanOption) *Scan[KeyValue[T]] {
	entry := func(row *kindredv1.ScanRow) (item KeyValue[T], found bool, err error) {
		item.Key = nameOf(row.GetKey())
		item.Value, found, err = b.resolve(item.Key, optionalState(row.GetResult()))
		return item, found, err
	}
	opts = append(slices.Clip(opts), rangeOption(b.scope), readAllVersions)
	return newScan(b.client, b.name, kindredv1.ScanRequest_CONTENT_VERSIONS, opts, entry).withoutRoomForGroups()
}

// ScanKeys is like [Bucket.Scan], but fetches no values.
func (b *Bucket[T]) ScanKeys(opts ...ScanOption) *Scan[string] {
	return b.client.Scan(b.name, append(slices.Clip(opts), rangeOption(b.scope))...)
}

// Children lists one level of a tree: the keys and folders directly under a prefix, such as "prod/". Folders end with a
// slash, unless you pass [WithDelimiter].
func (b *Bucket[T]) Children(prefix string, opts ...ScanOption) *Scan[Row] {
	return b.client.ScanRows(b.name, append([]ScanOption{WithPrefix(prefix), WithDelimiter("/"), rangeOption(b.scope)}, opts...)...)
}

// Groups returns a scan over the names of the bucket's key groups.
func (b *Bucket[T]) Groups(opts ...ScanOption) *Scan[string] {
	return b.client.Groups(b.name, opts...)
}

// DeletePrefix deletes the keys that start with prefix, waits until they are deleted, and returns their number. The
// prefix must not be empty; see [Bucket.DeleteAll].
//
// The deletion runs on a node and isn't atomic. A key that is written during the call may survive. If some keys can't
// be deleted, DeletePrefix returns the count so far and an error. Only ctx limits the total time, and canceling ctx
// stops the deletion. A node limits its range deletions, so concurrent calls may wait for each other.
func (b *Bucket[T]) DeletePrefix(ctx context.Context, prefix string) (deleted uint64, err error) {
	result, err := b.client.deletePrefix(ctx, b.name, prefix, b.local)
	return result.Deleted, err
}

// DeleteRange is like [Bucket.DeletePrefix], but deletes the keys from start up to, but not including, end. One of the two
// may be empty, which leaves that side open.
func (b *Bucket[T]) DeleteRange(ctx context.Context, start, end string) (deleted uint64, err error) {
	result, err := b.client.deleteBetween(ctx, b.name, start, end, b.local)
	return result.Deleted, err
}

// WithLocalDeletes returns a copy of the bucket whose range deletions and range reverts work at [LocalQuorum]
// instead of [EachQuorum]. Writes that haven't arrived from other regions survive such a deletion.
func (b *Bucket[T]) WithLocalDeletes() *Bucket[T] {
	other, local := *b, true
	other.local = &local
	return &other
}

// DeleteAll is like [Bucket.DeletePrefix], but deletes every key in the group, or in the bucket and all of its groups.
func (b *Bucket[T]) DeleteAll(ctx context.Context) (deleted uint64, err error) {
	op := operation{name: "delete all", write: true, key: Key{Bucket: b.name}}
	keys := allKeys(b.name)
	b.scope(keys)
	result, err := b.client.deleteRange(ctx, op, &kindredv1.StartDeleteRequest{Range: keys, WholeBucket: true, Local: b.local})
	return result.Deleted, err
}

// An EventKind identifies what an [Event] reports.
type EventKind int

const (
	// EventPut reports a key's current value.
	EventPut EventKind = iota + 1
	// EventDelete reports that a key is absent.
	EventDelete
	// EventGap reports that the watch may have missed changes; see [Gap].
	EventGap
	// EventSynced reports that the watch has started, or has caught up after a gap; see [Synced].
	EventSynced
)

// An Event is one event of [Bucket.Watch].
type Event[T any] struct {
	Kind EventKind
	// Key is set for EventPut and EventDelete, and Value is set for EventPut.
	Key   string
	Value T
	// Replayed has the same meaning as [KeyChange.Replayed].
	Replayed bool
	// Group is the key's group, or "" if it has none.
	Group string
}

// Watch yields the changes to the keys that start with prefix, until the loop exits or ctx is done. See [Watch.All]. If
// a value can't be resolved or decoded, Watch yields its key with an error, and the loop may continue. Any other error
// is final.
//
// To watch one key, pass an empty prefix and [WithKey]. To keep a copy of the keys, use [Bucket.Mirror].
func (b *Bucket[T]) Watch(ctx context.Context, prefix string, opts ...WatchOption) iter.Seq2[Event[T], error] {
	if prefix != "" {
		opts = append([]WatchOption{WithPrefix(prefix)}, opts...)
	}
	opts = append(slices.Clip(opts), watchOption(func(s *watchSettings) { b.scope(s.keys) }))
	return func(yield func(Event[T], error) bool) {
		for raw, err := range b.client.Watch(b.name, opts...).All(ctx) {
			var event Event[T]
			switch raw := raw.(type) {
			case *Gap:
				event.Kind = EventGap
			case *Synced:
				event.Kind = EventSynced
			case *KeyChange:
				var found bool
				event.Key, event.Replayed, event.Group = raw.Key, raw.Replayed, raw.Group
				if event.Value, found, err = b.resolve(raw.Key, raw.State); found {
					event.Kind = EventPut
				} else if err == nil {
					event.Kind = EventDelete
				}
			}
			if !yield(event, err) {
				return
			}
		}
	}
}

func (b *Bucket[T]) resolver(writes bool) Resolver {
	if b.merge != nil {
		return mergeDecoded(b.codec, b.merge, writes)
	}
	return b.client.options.resolvers[Key{Bucket: b.name}.bucketName()]
}

// resolve returns the value that a key's state represents.
func (b *Bucket[T]) resolve(key string, state GetResult) (value T, found bool, err error) {
	switch state := state.(type) {
	case *Found:
		return b.decode(key, &state.Value)
	case *Conflict:
		resolver := b.resolver(false)
		if resolver == nil {
			return value, false, &ConflictError{Key: Key{b.name, key}, Versions: state.Versions, Context: state.Context, read: true}
		}
		merged, err := resolver(state.Versions)
		if err != nil {
			return value, false, b.failure("resolve the siblings of", key, err)
		}
		return b.decode(key, merged)
	case *Merged:
		return value, false, b.failure("decode the CRDT in", key, ErrTypeMismatch)
	default:
		return value, false, nil
	}
}

func (b *Bucket[T]) decode(key string, stored *Value) (value T, found bool, err error) {
	if stored == nil {
		return value, false, nil
	}
	decoded, err := b.codec.Decode(stored.Data)
	if err != nil {
		return value, false, b.failure("decode", key, err)
	}
	return decoded, true, nil
}

func (b *Bucket[T]) encode(key string, value T) (Value, error) {
	data, err := b.codec.Encode(value)
	if err != nil {
		return Value{}, b.failure("encode the value for", key, err)
	}
	return Value{Data: data, ContentType: b.codec.ContentType()}, nil
}

func (b *Bucket[T]) failure(action, key string, err error) error {
	return fmt.Errorf("kindred: cannot %s key %q in bucket %q: %w", action, key, Key{Bucket: b.name}.normal().Bucket, err)
}
