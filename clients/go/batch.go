package kindred

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"iter"
	"slices"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	kindredv1 "github.com/kindred-db/kindred/clients/go/gen/kindred/v1"
)

// A BatchItem holds either the Result or the Err of one item in a batch.
type BatchItem[T any] struct {
	// Index is the position of the item in the slice that was passed to the batch.
	Index  int
	Result T
	Err    error
}

// BatchGet reads up to 1,000 keys and yields one item per key, in the order that the responses arrive. Each item
// succeeds or fails independently. [WithMinContext] is not allowed.
//
// The call starts when iteration begins. Breaking out of the loop cancels it.
func (c *Client) BatchGet(ctx context.Context, keys []Key, opts ...ReadOption) iter.Seq[BatchItem[GetResult]] {
	op := operation{name: "batch get"}
	all := make([]*kindredv1.Key, len(keys))
	for i, key := range keys {
		all[i] = key.proto()
	}
	options := map[bool]*kindredv1.ReadOptions{false: c.readOptions(false, opts), true: c.readOptions(true, opts)}
	b := &batch[GetResult]{
		client: c,
		op:     op,
		keys:   slices.Clone(keys),
		call: func(ctx context.Context, kv kindredv1.KeyValueServiceClient, pending []int, linearizable bool, to grpc.CallOption) (receiver[GetResult], error) {
			request := &kindredv1.BatchGetRequest{Keys: selectItems(all, pending), Options: options[linearizable]}
			stream, err := kv.BatchGet(ctx, request, to)
			return func() (int, *kindredv1.ItemStatus, func() GetResult, error) {
				response, err := stream.Recv()
				result := func() GetResult { return getResultFromProto(response.GetResult()) }
				failed := cmp.Or(response.GetStatus(), mismatchIfCRDT(response.GetResult()))
				return int(response.GetIndex()), failed, result, err
			}, err
		},
	}
	for i, key := range keys {
		op.key = key
		if err := op.invalid(Value{}); err != nil {
			b.invalid = fmt.Errorf("keys[%d]: %w", i, err)
		}
	}
	return b.items(ctx)
}

// A Mutation is one write in a batch. Create one with [NewPut] or [NewDelete].
type Mutation struct {
	key     Key
	value   Value
	puts    []PutOption
	deletes []DeleteOption
	isPut   bool
}

// NewPut returns a mutation that stores a copy of a value. Its write options override the batch's options.
func NewPut(bucket, key string, value Value, opts ...PutOption) Mutation {
	return Mutation{key: Key{bucket, key}, value: value.clone(), puts: slices.Clone(opts), isPut: true}
}

// NewDelete returns a mutation that deletes a key. Its write options override the batch's options.
func NewDelete(bucket, key string, opts ...DeleteOption) Mutation {
	return Mutation{key: Key{bucket, key}, deletes: slices.Clone(opts)}
}

// BatchWrite executes up to 1,000 writes, totaling at most 4 MiB, and yields one item per write in the order that the
// responses arrive. A batch is not a transaction: the writes are independent, and writes to the same key are applied in
// no particular order.
//
// A request ID in opts covers the whole batch. Each item without its own ID gets one derived from the batch's ID and
// the item's index. [Error.RequestID] reports the derived ID.
//
// BatchWrite returns after every write has succeeded or failed, whether or not you iterate over the items. Only the items
// report failures, so use [Client.WriteAll] if you prefer a single error.
func (c *Client) BatchWrite(ctx context.Context, mutations []Mutation, opts ...WriteOption) iter.Seq[BatchItem[*WriteResult]] {
	op := operation{name: "batch write", write: true}
	options := c.writeOptions(false, opts...)
	ensureRequestID(options)
	all := make([]*kindredv1.Mutation, len(mutations))
	b := &batch[*WriteResult]{
		client: c,
		op:     op,
		keys:   make([]Key, len(mutations)),
		ids:    make([]RequestID, len(mutations)),
		resent: make([]bool, len(mutations)),
		call: func(ctx context.Context, kv kindredv1.KeyValueServiceClient, pending []int, _ bool, to grpc.CallOption) (receiver[*WriteResult], error) {
			stream, err := kv.BatchWrite(ctx, &kindredv1.BatchWriteRequest{Mutations: selectItems(all, pending)}, to)
			return func() (int, *kindredv1.ItemStatus, func() *WriteResult, error) {
				response, err := stream.Recv()
				return int(response.GetIndex()), response.GetStatus(), func() *WriteResult { return mutationResult(response) }, err
			}, err
		},
	}
	b.dropDefaults = func(i int) {
		own := c.writeOptions(true, opts...)
		own.RequestId, own.Retry = options.RequestId, options.Retry
		all[i], _ = mutations[i].proto(own, i)
	}
	b.markRetries = func(pending []int) {
		for _, i := range pending {
			markRetry(all[i].GetPut())
			markRetry(all[i].GetDelete())
		}
	}
	for i, mutation := range mutations {
		op.key, b.keys[i] = mutation.key, mutation.key
		all[i], b.ids[i] = mutation.proto(options, i)
		b.resent[i] = cmp.Or(all[i].GetPut().GetOptions(), all[i].GetDelete().GetOptions()).GetRetry()
		if err := cmp.Or(op.invalid(mutation.value), op.invalidTTL(all[i].GetPut())); err != nil {
			b.invalid = fmt.Errorf("mutations[%d]: %w", i, err)
		}
	}
	b.op.resent = slices.Contains(b.resent, true)
	return slices.Values(slices.Collect(b.items(ctx)))
}

// WriteAll is like [Client.BatchWrite], but returns the results in the order of the mutations. If any writes fail, their
// results are nil and the error joins their errors. The other writes are still applied.
func (c *Client) WriteAll(ctx context.Context, mutations []Mutation, opts ...WriteOption) ([]*WriteResult, error) {
	results, errs := make([]*WriteResult, len(mutations)), make([]error, len(mutations))
	for item := range c.BatchWrite(ctx, mutations, opts...) {
		results[item.Index] = item.Result
		if item.Err != nil {
			errs[item.Index] = fmt.Errorf("key %q: %w", mutations[item.Index].key.Key, item.Err)
		}
	}
	return results, errors.Join(errs...)
}

// proto encodes the mutation and returns its request ID. It copies the batch's options into the mutation, whose own
// options take precedence. This makes the mutation self-contained, so a retry can resend it unchanged in a smaller
// batch.
func (m Mutation) proto(batch *kindredv1.WriteOptions, index int) (*kindredv1.Mutation, RequestID) {
	id := RequestID(batch.GetRequestId()).item(index)
	own := proto.CloneOf(batch)
	own.RequestId = id[:]
	if m.isPut {
		put := &kindredv1.PutRequest{Key: m.key.proto(), Value: m.value.proto(), Options: own}
		for _, opt := range m.puts {
			opt.applyToPut(put)
		}
		return &kindredv1.Mutation{Op: &kindredv1.Mutation_Put{Put: put}}, RequestID(own.RequestId)
	}
	del := &kindredv1.DeleteRequest{Key: m.key.proto(), Options: own}
	for _, opt := range m.deletes {
		opt.applyToDelete(del)
	}
	return &kindredv1.Mutation{Op: &kindredv1.Mutation_Delete{Delete: del}}, RequestID(own.RequestId)
}

// selectItems returns the items at the given indexes.
func selectItems[T any](all []T, indexes []int) []T {
	selected := make([]T, len(indexes))
	for i, index := range indexes {
		selected[i] = all[index]
	}
	return selected
}

func mutationResult(response *kindredv1.BatchWriteResponse) *WriteResult {
	if put := response.GetPut(); put != nil {
		return putResultFromProto(put)
	}
	return deleteResultFromProto(response.GetDelete())
}

// A receiver returns the next response on a stream: the item's index, and either its failure status or its result.
type receiver[T any] func() (index int, status *kindredv1.ItemStatus, result func() T, err error)

// A batch is one call to BatchGet or BatchWrite.
type batch[T any] struct {
	client  *Client
	op      operation
	keys    []Key
	invalid error
	// ids holds the request ID of each item. It is nil for reads.
	ids []RequestID
	// resent is true for each item whose request ID came from the caller. It is nil for reads.
	resent []bool
	// markRetries flags the given items as retries of writes that may already have been applied. It is nil for reads.
	markRetries func(pending []int)
	// dropDefaults removes the client's default levels from an item. It is nil for reads, whose options apply to the
	// whole call.
	dropDefaults func(index int)
	// call sends the pending items and returns a receiver for the responses. Each response's index refers to the
	// pending slice, not to the whole batch.
	call func(ctx context.Context, kv kindredv1.KeyValueServiceClient, pending []int, linearizable bool, to grpc.CallOption) (receiver[T], error)
}

// An itemState tracks the progress of one item in a batch.
type itemState struct {
	// done is true once the item's result has been delivered.
	done bool
	// unknown is true if any attempt may have applied the item.
	unknown bool
	// failed is the retryable error from the item's last attempt. It is nil if that attempt got no response.
	failed *Error
	// linearizable is true if the item's bucket is linearizable and has rejected the client's default levels.
	linearizable bool
}

// errItemsLeft is returned by an attempt in which every item got a response, but some items must be retried.
var errItemsLeft = status.Error(codes.Unavailable, "some items must be retried")

// items runs the batch and yields the results. It retries an item only if the item failed transiently or the call was
// interrupted before the item's response arrived. Other items are never resent, because a write that was reported as
// rejected must not be applied later.
func (b *batch[T]) items(ctx context.Context) iter.Seq[BatchItem[T]] {
	return func(yield func(BatchItem[T]) bool) {
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
		// The channel has room for every item, so a slow consumer can't cause the call to time out.
		items := make(chan BatchItem[T], len(b.keys))
		go func() {
			defer close(items)
			states := make([]itemState, len(b.keys))
			b.run(ctx, states, false, items)
			// Resend the items in linearizable buckets without the client's default levels.
			for i, state := range states {
				states[i] = itemState{done: !state.linearizable}
				if state.linearizable && b.dropDefaults != nil {
					b.dropDefaults(i)
				}
			}
			if slices.ContainsFunc(states, itemState.pending) {
				b.run(ctx, states, true, items)
			}
		}()
		for item := range items {
			if !yield(item) {
				return
			}
		}
	}
}

func (s itemState) pending() bool { return !s.done }

// run attempts the pending items until each has a result.
func (b *batch[T]) run(ctx context.Context, states []itemState, linearizable bool, items chan<- BatchItem[T]) {
	err := b.invalid
	if err == nil {
		err = b.client.attempt(ctx, b.op, func(ctx context.Context, a *attempts) (bool, error) {
			sent, err := b.once(ctx, a, states, linearizable, items)
			if err != nil && b.op.write && failureOf(err, sent).outcome() == OutcomeUnknown {
				for i := range states {
					states[i].unknown = states[i].unknown || states[i].failed == nil
				}
			}
			return sent, err
		})
	}
	for i, state := range states {
		if !state.done {
			items <- BatchItem[T]{Index: i, Err: b.unfinished(i, state, err)}
		}
	}
}

// unfinished returns the error to report for an item that is still pending when the call fails permanently. It uses the
// item's own error if there is one, and the call's error otherwise. For a write, it wraps the call's error to add the
// item's request ID and outcome.
func (b *batch[T]) unfinished(index int, state itemState, call error) error {
	e, ok := call.(*Error)
	switch {
	case ok && state.failed != nil && e.cause != nil:
		return state.failed.interruptedBy(e.cause)
	case ok && state.failed != nil:
		return state.failed
	case !ok || b.ids == nil:
		return call
	}
	item := *e
	item.RequestID, item.cause = b.ids[index], call
	item.Outcome = OutcomeNotApplied
	if state.unknown {
		item.Outcome = OutcomeUnknown
	}
	return item.afterEarlierCall(b.resent[index])
}

// failed records that an item failed. It returns the error to report if the item is not retried.
func (b *batch[T]) failed(index int, state *itemState, a *attempts, f failure) *Error {
	// Work on a copy, because this item's unknown outcome must not affect the other items.
	item := *a
	item.unknown = state.unknown
	if b.ids != nil {
		item.op.requestID, item.op.resent = b.ids[index], b.resent[index]
	}
	e := item.failed(f, nil)
	state.unknown = item.unknown
	return e
}

// once makes one attempt for all items that are not done.
func (b *batch[T]) once(ctx context.Context, a *attempts, states []itemState, linearizable bool, items chan<- BatchItem[T]) (sent bool, err error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var to peer.Peer
	var pending, unknown []int
	for i := range states {
		if states[i].done {
			continue
		}
		states[i].failed = nil
		pending = append(pending, i)
		if states[i].unknown {
			unknown = append(unknown, i)
		}
	}
	if len(unknown) > 0 {
		b.markRetries(unknown)
	}
	a.wait = 0
	receive, err := b.call(ctx, a.endpoint.kv, pending, linearizable, grpc.Peer(&to))
	if err != nil {
		return to.Addr != nil, err
	}
	missing := len(pending)
	for {
		position, failed, result, err := receive()
		if errors.Is(err, io.EOF) && missing > 0 {
			err = status.Error(codes.Unavailable, "the stream ended before every item got a response")
		}
		if errors.Is(err, io.EOF) {
			if slices.ContainsFunc(states, itemState.pending) {
				return true, errItemsLeft
			}
			return true, nil
		}
		if err != nil {
			return true, err
		}
		if position >= len(pending) {
			continue
		}
		index := pending[position]
		state := &states[index]
		if state.done || state.failed != nil {
			continue
		}
		missing--
		if failed.GetCode() == int32(codes.OK) {
			state.done = true
			items <- BatchItem[T]{Index: index, Result: result()}
			continue
		}
		f := failureOfItem(failed)
		e := b.failed(index, state, a, f)
		if wait, again := a.next(f, false, remaining(ctx)); again {
			state.failed, a.wait = e, wait
			continue
		}
		state.done = true
		state.linearizable = !linearizable && b.client.rejectedDefaults(ctx, b.keys[index], e)
		if !state.linearizable {
			items <- BatchItem[T]{Index: index, Err: e}
		}
	}
}
