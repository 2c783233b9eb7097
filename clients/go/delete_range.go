package kindred

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/peer"

	kindredv1 "github.com/kindred-db/kindred/clients/go/gen/kindred/v1"
)

// reasonOperationRunning means that the node is busy with another range deletion.
const reasonOperationRunning = Reason(kindredv1.ErrorReason_ERROR_REASON_OPERATION_RUNNING)

// If it can't watch a range deletion, the client polls it at intervals that double from pollMin to pollMax.
const (
	pollMin = 5 * time.Millisecond
	pollMax = 300 * time.Millisecond
)

// A DeletePrefixResult describes what a range deletion did.
type DeletePrefixResult struct {
	Deleted uint64
	// Skipped counts the keys that were preserved because a client wrote them during the deletion.
	Skipped uint64
}

// DeletePrefix is like [Bucket.DeletePrefix], but also reports how many keys it skipped.
func (c *Client) DeletePrefix(ctx context.Context, bucket, prefix string) (DeletePrefixResult, error) {
	return c.deletePrefix(ctx, bucket, prefix, nil)
}

func (c *Client) deletePrefix(ctx context.Context, bucket, prefix string, local *bool) (DeletePrefixResult, error) {
	op := operation{name: "delete prefix", write: true, key: Key{Bucket: bucket}}
	if prefix == "" {
		return DeletePrefixResult{}, invalidArgument(op, "prefix", "must not be empty; to delete every key, call DeleteAll on a Bucket")
	}
	keys := allKeys(bucket)
	keys.Prefix = []byte(prefix)
	return c.deleteRange(ctx, op, &kindredv1.StartDeleteRequest{Range: scoped(keys), Local: local})
}

// DeleteRange is like [Bucket.DeleteRange], but also reports how many keys it skipped.
func (c *Client) DeleteRange(ctx context.Context, bucket, start, end string) (DeletePrefixResult, error) {
	return c.deleteBetween(ctx, bucket, start, end, nil)
}

func (c *Client) deleteBetween(ctx context.Context, bucket, start, end string, local *bool) (DeletePrefixResult, error) {
	op := operation{name: "delete range", write: true, key: Key{Bucket: bucket}}
	if start == "" && end == "" {
		return DeletePrefixResult{}, invalidArgument(op, "range", "specify a start or an end; to delete every key, call DeleteAll on a Bucket")
	}
	keys := allKeys(bucket)
	keys.Start, keys.End = []byte(start), []byte(end)
	return c.deleteRange(ctx, op, &kindredv1.StartDeleteRequest{Range: scoped(keys), Local: local})
}

// watchOperation returns the latest state of an operation when it ends, or when its stream does.
func (c *Client) watchOperation(ctx context.Context, at *endpoint, running *kindredv1.LongRunning) *kindredv1.LongRunning {
	request := &kindredv1.WatchOperationRequest{Id: running.GetId()}
	open := func(ctx context.Context, conn grpc.ClientConnInterface) (grpc.ServerStreamingClient[kindredv1.WatchOperationResponse], error) {
		return kindredv1.NewOperationServiceClient(conn).WatchOperation(ctx, request)
	}
	// If the stream fails, the caller's next unary call either finds the operation or reports why it can't.
	_ = readStream(ctx, c.monitor, at, streamKind{silenceMax: c.options.timeout}, open, func(m *kindredv1.WatchOperationResponse) bool {
		running = m.GetOperation()
		return running.GetState() == kindredv1.LongRunning_STATE_RUNNING
	})
	return running
}

// deleteRange runs a range deletion on one node and waits for it. It returns the counts so far, even if it fails.
func (c *Client) deleteRange(ctx context.Context, op operation, request *kindredv1.StartDeleteRequest) (DeletePrefixResult, error) {
	if err := op.invalidKey(); err != nil {
		return DeletePrefixResult{}, err
	}
	running, at, err := c.startDeletion(ctx, op, request)
	if err != nil {
		return DeletePrefixResult{}, err
	}
	counts := func() DeletePrefixResult {
		return DeletePrefixResult{Deleted: running.GetCounters()["keys_deleted"], Skipped: running.GetCounters()["keys_skipped"]}
	}
	// unfinished returns the error for a deletion that has started, and so may have deleted any of its keys.
	unfinished := func(code codes.Code, message string, cause error) (DeletePrefixResult, error) {
		return counts(), &Error{
			Op: op.name, Code: code, Message: message, Outcome: OutcomeUnknown, Attempts: 1, Endpoint: at.address, cause: cause,
		}
	}
	id := running.GetId()
	get := func(ctx context.Context, conn grpc.ClientConnInterface, to grpc.CallOption) (*kindredv1.GetOperationResponse, error) {
		return kindredv1.NewOperationServiceClient(conn).GetOperation(ctx, &kindredv1.GetOperationRequest{Id: id}, to)
	}
	for delay := pollMin; running.GetState() == kindredv1.LongRunning_STATE_RUNNING; delay = min(2*delay, pollMax) {
		if running = c.watchOperation(ctx, at, running); running.GetState() != kindredv1.LongRunning_STATE_RUNNING {
			break
		}
		_ = sleep(ctx, delay) // If ctx is done, the next call reports that.
		response, err := invoke(ctx, c, operation{name: "get operation", at: at}, get)
		if e, failed := errors.AsType[*Error](err); failed {
			if ctx.Err() != nil && c.cancelOperation(context.WithoutCancel(ctx), at, id) == nil {
				return unfinished(e.Code, "the deletion was stopped before it finished", ctx.Err())
			}
			return unfinished(e.Code, fmt.Sprintf("deletion %s may still be running on %s: %s", id, at.address, e.Message), err)
		}
		running = response.GetOperation()
	}
	switch left := running.GetCounters()["keys_left"]; {
	case running.GetState() == kindredv1.LongRunning_STATE_CANCELLED:
		return unfinished(codes.Canceled, "the deletion was canceled on the node", nil)
	case running.GetState() != kindredv1.LongRunning_STATE_DONE:
		return unfinished(cmp.Or(codes.Code(running.GetError().GetCode()), codes.Unknown), running.GetError().GetMessage(), nil)
	case left > 0:
		return unfinished(codes.Aborted, fmt.Sprintf("%d keys could not be deleted; run the deletion again", left), nil)
	}
	return counts(), nil
}

// startDeletion starts a range deletion and returns the endpoint that runs it. A node limits its range deletions, so
// startDeletion waits until a node is free.
func (c *Client) startDeletion(
	ctx context.Context, op operation, request *kindredv1.StartDeleteRequest,
) (running *kindredv1.LongRunning, at *endpoint, err error) {
	// A second deletion would run unobserved, and could delete keys that are written after this call returns.
	op.atMostOnce = true
	for delay := pollMin; ; delay = min(2*delay, pollMax) {
		err := c.attempt(ctx, op, func(ctx context.Context, a *attempts) (bool, error) {
			var to peer.Peer
			response, err := kindredv1.NewOperationServiceClient(a.endpoint.conn).StartDelete(ctx, request, grpc.Peer(&to))
			running, at = response.GetOperation(), a.endpoint
			// An error with details is the node's own rejection, so the deletion didn't start.
			return to.Addr != nil && failureOf(err, true).detail == nil, err
		})
		if !errors.Is(err, reasonError(reasonOperationRunning)) {
			return running, at, err
		}
		_ = sleep(ctx, delay) // If ctx is done, the next attempt reports that.
	}
}

func (c *Client) cancelOperation(ctx context.Context, at *endpoint, id string) error {
	cancel := func(ctx context.Context, conn grpc.ClientConnInterface, to grpc.CallOption) (any, error) {
		return kindredv1.NewOperationServiceClient(conn).CancelOperation(ctx, &kindredv1.CancelOperationRequest{Id: id}, to)
	}
	_, err := invoke(ctx, c, operation{name: "cancel operation", at: at}, cancel)
	return err
}
