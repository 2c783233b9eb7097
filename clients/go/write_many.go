package kindred

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"google.golang.org/grpc/codes"

	kindredv1 "github.com/kindred-db/kindred/clients/go/gen/kindred/v1"
)

// writeManyBytesMax limits the keys and values in one batch of PutMany or DeleteMany.
const writeManyBytesMax = 1 << 20

// A WriteManyError reports that [Bucket.PutMany] or [Bucket.DeleteMany] failed for some keys. It wraps an [*Error] with
// the code and reason of the first failure. The outcome of that error is [OutcomeNotApplied] only if that is true of
// every key.
type WriteManyError struct {
	// Failed holds the error of each failed key, whose outcome is [OutcomeNotApplied] or [OutcomeUnknown]. The writes
	// of all other keys were applied.
	Failed map[string]*Error

	summary *Error
}

// Error returns a one-line description of the failure.
func (e *WriteManyError) Error() string { return e.summary.Error() }

// Unwrap returns an [*Error] that describes the whole call.
func (e *WriteManyError) Unwrap() error { return e.summary }

// PutMany overwrites any number of keys, and isn't atomic. It sends one batch after another, each with the client's
// timeout. After the first batch that has a failure, it stops and returns a [*WriteManyError]. If a key occurs more than
// once, its last value is stored. [WithRequestID] is not allowed.
func (b *Bucket[T]) PutMany(ctx context.Context, entries []KeyValue[T], opts ...PutOption) error {
	op := operation{name: "put many", write: true, key: Key{Bucket: b.name}}
	opts = append([]PutOption{WithBlindWrite(Overwrite)}, opts...)
	mutations := make([]Mutation, len(entries))
	for i, entry := range entries {
		encoded, err := b.encode(entry.Key, entry.Value)
		if err = cmp.Or(err, op.invalid(encoded)); err != nil {
			return err
		}
		mutations[i] = NewPut(b.name, entry.Key, encoded, opts...)
	}
	sample := &kindredv1.PutRequest{Options: new(kindredv1.WriteOptions)}
	for _, opt := range opts {
		opt.applyToPut(sample)
	}
	if err := op.invalidTTL(sample); err != nil {
		return err
	}
	return b.client.writeMany(ctx, op, sample.Options, mutations)
}

// DeleteMany deletes any number of keys. It sends batches and reports failures as [Bucket.PutMany] does.
func (b *Bucket[T]) DeleteMany(ctx context.Context, keys []string, opts ...DeleteOption) error {
	op := operation{name: "delete many", write: true, key: Key{Bucket: b.name}}
	if err := op.invalidKey(); err != nil {
		return err
	}
	opts = append([]DeleteOption{WithBlindWrite(Overwrite)}, opts...)
	mutations := make([]Mutation, len(keys))
	for i, key := range keys {
		mutations[i] = NewDelete(b.name, key, opts...)
	}
	sample := &kindredv1.DeleteRequest{Options: new(kindredv1.WriteOptions)}
	for _, opt := range opts {
		opt.applyToDelete(sample)
	}
	return b.client.writeMany(ctx, op, sample.Options, mutations)
}

// writeMany executes mutations that all have the given options.
func (c *Client) writeMany(ctx context.Context, op operation, options *kindredv1.WriteOptions, mutations []Mutation) error {
	if options.RequestId != nil {
		return invalidArgument(op, "options.request_id", "several keys can't share a request ID; use Client.BatchWrite")
	}
	mutations = lastOfEachKey(mutations)
	failed := make(map[string]*Error)
	left := mutations
	for len(left) > 0 && len(failed) == 0 {
		batch := left[:batchLength(left)]
		left = left[len(batch):]
		for item := range c.BatchWrite(ctx, batch) {
			if item.Err == nil {
				continue
			}
			e, ok := errors.AsType[*Error](item.Err)
			if !ok {
				e = &Error{Op: op.name, Code: codes.Unknown, Message: item.Err.Error(), Outcome: OutcomeUnknown, cause: item.Err}
			}
			failed[batch[item.Index].key.Key] = e
		}
	}
	if len(failed) == 0 {
		return nil
	}
	unsent := notStarted(op, codes.Aborted, errors.New("the write was not sent, because an earlier one failed"))
	for _, mutation := range left {
		failed[mutation.key.Key] = unsent
	}
	return &WriteManyError{Failed: failed, summary: summarize(op, mutations, failed)}
}

// lastOfEachKey drops the writes that a later one replaces, because a batch applies them in no particular order.
func lastOfEachKey(mutations []Mutation) []Mutation {
	positions := make(map[string]int, len(mutations))
	kept := make([]Mutation, 0, len(mutations))
	for _, mutation := range mutations {
		if at, seen := positions[mutation.key.Key]; seen {
			kept[at] = mutation
			continue
		}
		positions[mutation.key.Key] = len(kept)
		kept = append(kept, mutation)
	}
	return kept
}

// batchLength returns how many of the mutations fit in the next batch, which is at least one.
func batchLength(mutations []Mutation) int {
	length, size := min(len(mutations), batchKeysMax), 0
	for i, m := range mutations[:length] {
		if size += len(m.key.Key) + len(m.value.Data) + len(m.value.ContentType); size > writeManyBytesMax && i > 0 {
			return i
		}
	}
	return length
}

func summarize(op operation, mutations []Mutation, failed map[string]*Error) *Error {
	key := mutations[slices.IndexFunc(mutations, func(m Mutation) bool { return failed[m.key.Key] != nil })].key.Key
	summary := *failed[key]
	summary.Op, summary.RequestID = op.name, RequestID{}
	summary.Message = fmt.Sprintf("%d of %d writes failed, starting with key %q: %s", len(failed), len(mutations), key, summary.Message)
	for _, e := range failed {
		if e.Outcome != OutcomeNotApplied || len(failed) < len(mutations) {
			summary.Outcome = OutcomeUnknown
		}
	}
	// A second call has new request IDs, so it could overwrite a later write.
	summary.SafeToRetry = summary.Outcome == OutcomeNotApplied
	return &summary
}
