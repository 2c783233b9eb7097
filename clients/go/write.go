package kindred

import (
	"context"
	"errors"

	"google.golang.org/grpc/codes"

	kindredv1 "github.com/kindred-db/kindred/clients/go/gen/kindred/v1"
)

// A WriteResult is the result of a put or delete.
type WriteResult struct {
	// Context covers this write and the versions that it superseded. Pass it the next time you write the key, or pass
	// it to [WithMinContext] to read this write back at any consistency level.
	Context CausalContext
	// Dot identifies the version that this write created.
	Dot Dot
	// VersionsHeld is the number of versions on the coordinating replica right after this write, or 0 if unknown. If it
	// is greater than 1, the key has siblings. Read and merge them, or use [Client.Update].
	VersionsHeld int
	Report       WriteReport
	// Revision is the key's revision after this write. It is 0 if the bucket is not linearizable.
	Revision uint64
	// Previous is the state that the write replaced. It is nil without [WithPrevious].
	Previous GetResult
	// Existed reports whether a deleted key had a value. Without [WithPrevious], it is nil if the node didn't read the key.
	Existed *bool
}

// A TouchResult is the result of a touch.
type TouchResult struct {
	// Applied is false if the key was absent, in which case nothing was written.
	Applied bool
	// Context covers the stored versions after the touch.
	Context CausalContext
	// Report describes how the write was replicated. It is zero if Applied is false.
	Report WriteReport
	// Current is the key's state after the touch. It is nil without [WithValue].
	Current GetResult
}

// A WriteReport describes a write's progress when the response was sent. Replication to the remaining replicas
// continues afterward.
type WriteReport struct {
	// Achieved is the consistency level that was met, or BucketConsistency if the write used [WithReplicas].
	Achieved Consistency
	// Acked is the number of replicas that acknowledged the write, and Synced is how many of them had fsynced it.
	// Hinted is the number of hints that were stored durably.
	Acked, Hinted, Synced int
	// Replayed is true if the request ID had been seen before, so this is the result of the original write.
	Replayed bool
	// Coordinator is the ID of the node that coordinated the write.
	Coordinator string
	// TopologyEpoch is the cluster map version that was used to choose the replicas.
	TopologyEpoch uint64
}

// Put stores a value. With [WithCausalContext], it supersedes exactly the versions that the context covers, and
// concurrent versions remain as siblings. For puts without a context, see [WithBlindWrite].
func (c *Client) Put(ctx context.Context, bucket, key string, value Value, opts ...PutOption) (*WriteResult, error) {
	return c.put(ctx, Key{bucket, key}, value, opts)
}

func (c *Client) put(ctx context.Context, key Key, value Value, opts []PutOption) (*WriteResult, error) {
	op := operation{name: "put", write: true, key: key}
	if err := op.invalid(value); err != nil {
		return nil, err
	}
	return withDefaults(ctx, c, key, func(linearizable bool) (*WriteResult, error) {
		return c.sendPut(ctx, op, c.putRequest(linearizable, key, value, opts))
	})
}

func (c *Client) sendPut(ctx context.Context, op operation, request *kindredv1.PutRequest) (*WriteResult, error) {
	op.identify(request.GetOptions())
	response, err := unary(ctx, c, &op, request, kindredv1.KeyValueServiceClient.Put)
	if err != nil {
		return nil, err
	}
	c.observe(response.GetReport().GetTopologyEpoch())
	return putResultFromProto(response), nil
}

// Delete deletes a key. A value written concurrently with the delete survives it. Deleting an absent key is not an
// error.
func (c *Client) Delete(ctx context.Context, bucket, key string, opts ...DeleteOption) (*WriteResult, error) {
	return c.delete(ctx, Key{bucket, key}, opts)
}

func (c *Client) delete(ctx context.Context, key Key, opts []DeleteOption) (*WriteResult, error) {
	op := operation{name: "delete", write: true, key: key}
	if err := op.invalid(Value{}); err != nil {
		return nil, err
	}
	return withDefaults(ctx, c, key, func(linearizable bool) (*WriteResult, error) {
		return c.sendDelete(ctx, op, c.deleteRequest(linearizable, key, opts))
	})
}

func (c *Client) sendDelete(ctx context.Context, op operation, request *kindredv1.DeleteRequest) (*WriteResult, error) {
	op.identify(request.GetOptions())
	response, err := unary(ctx, c, &op, request, kindredv1.KeyValueServiceClient.Delete)
	if err != nil {
		return nil, err
	}
	c.observe(response.GetReport().GetTopologyEpoch())
	return deleteResultFromProto(response), nil
}

// Touch changes a key's expiry and nothing else. Pass [WithTTL], [WithExpireTime] or [WithoutExpiry]. Touch fails with
// [ErrConflict] if the key has siblings.
func (c *Client) Touch(ctx context.Context, bucket, key string, opts ...TouchOption) (*TouchResult, error) {
	op := operation{name: "touch", write: true, key: Key{bucket, key}}
	if err := op.invalid(Value{}); err != nil {
		return nil, err
	}
	response, err := withDefaults(ctx, c, op.key, func(linearizable bool) (*kindredv1.TouchResponse, error) {
		request := c.touchRequest(linearizable, op.key, opts)
		op.identify(request.GetOptions())
		return unary(ctx, c, &op, request, kindredv1.KeyValueServiceClient.Touch)
	})
	if err != nil {
		return nil, err
	}
	c.observe(response.GetReport().GetTopologyEpoch())
	return touchResultFromProto(response), nil
}

func (c *Client) putRequest(linearizable bool, key Key, value Value, opts []PutOption) *kindredv1.PutRequest {
	request := &kindredv1.PutRequest{Key: key.proto(), Value: value.proto(), Options: c.writeOptions(linearizable)}
	for _, opt := range opts {
		opt.applyToPut(request)
	}
	ensureRequestID(request.Options)
	return request
}

func (c *Client) deleteRequest(linearizable bool, key Key, opts []DeleteOption) *kindredv1.DeleteRequest {
	request := &kindredv1.DeleteRequest{Key: key.proto(), Options: c.writeOptions(linearizable)}
	for _, opt := range opts {
		opt.applyToDelete(request)
	}
	ensureRequestID(request.Options)
	return request
}

func (c *Client) touchRequest(linearizable bool, key Key, opts []TouchOption) *kindredv1.TouchRequest {
	request := &kindredv1.TouchRequest{Key: key.proto(), Options: c.writeOptions(linearizable)}
	for _, opt := range opts {
		opt.applyToTouch(request)
	}
	ensureRequestID(request.Options)
	return request
}

// writeOptions returns a new WriteOptions message with opts applied on top of the client's defaults. For a linearizable
// bucket, it omits the default levels.
func (c *Client) writeOptions(linearizable bool, opts ...WriteOption) *kindredv1.WriteOptions {
	o := new(kindredv1.WriteOptions)
	for _, opt := range c.options.write {
		opt.applyToWrite(o)
	}
	if linearizable {
		o.Strength = nil
		o.Durability, o.Handoff = kindredv1.Durability_DURABILITY_UNSPECIFIED, kindredv1.Handoff_HANDOFF_UNSPECIFIED
	}
	for _, opt := range opts {
		opt.applyToWrite(o)
	}
	return o
}

// identify records the request ID of a write. Before the first attempt, only [WithRequestID] can have set the retry flag.
func (op *operation) identify(o *kindredv1.WriteOptions) {
	op.resent = o.GetRetry()
	copy(op.requestID[:], o.GetRequestId())
}

// ensureRequestID assigns a random request ID if the write has none, which makes retries idempotent.
func ensureRequestID(o *kindredv1.WriteOptions) {
	if o.RequestId == nil {
		id := NewRequestID()
		// An explicit false spares the server the search for an earlier attempt.
		o.RequestId, o.Retry = id[:], new(false)
	}
}

func putResultFromProto(r *kindredv1.PutResponse) *WriteResult {
	return &WriteResult{
		Context:      CausalContext{r.GetContext()},
		Dot:          dotFromProto(r.GetDot()),
		VersionsHeld: int(r.GetVersionsHeld()),
		Report:       writeReportFromProto(r.GetReport()),
		Revision:     r.GetRevision(),
		Previous:     optionalState(r.GetPrevious()),
	}
}

func deleteResultFromProto(r *kindredv1.DeleteResponse) *WriteResult {
	result := &WriteResult{
		Context:      CausalContext{r.GetContext()},
		Dot:          dotFromProto(r.GetDot()),
		VersionsHeld: int(r.GetVersionsHeld()),
		Report:       writeReportFromProto(r.GetReport()),
		Revision:     r.GetRevision(),
		Previous:     optionalState(r.GetPrevious()),
	}
	if r != nil {
		result.Existed = r.Existed
	}
	return result
}

func optionalState(r *kindredv1.GetResponse) GetResult {
	if r == nil {
		return nil
	}
	return stateFromProto(r)
}

// missingState returns an error if a node has applied a write, but has ignored its request for a state.
func (op *operation) missingState(request, response any) error {
	var missing bool
	switch r := response.(type) {
	case *kindredv1.PutResponse:
		put := request.(*kindredv1.PutRequest)
		missing = put.GetReturnPrevious() && r.Previous == nil && (put.Condition == nil || r.GetApplied())
	case *kindredv1.DeleteResponse:
		deletion := request.(*kindredv1.DeleteRequest)
		missing = deletion.GetReturnPrevious() && r.Previous == nil && (deletion.Condition == nil || r.GetApplied())
	case *kindredv1.TouchResponse:
		missing = request.(*kindredv1.TouchRequest).GetReturnValue() && r.Current == nil && r.GetApplied()
	}
	if !missing {
		return nil
	}
	return afterWrite(op.name, codes.Unimplemented, errors.New("the node didn't return the key's state; upgrade the cluster"))
}

// afterWrite returns the error for a call that fails although its write has succeeded.
func afterWrite(op string, code codes.Code, cause error) error {
	return &Error{Op: op, Code: code, Message: cause.Error(), Outcome: OutcomeApplied, Attempts: 1, cause: cause}
}

func touchResultFromProto(r *kindredv1.TouchResponse) *TouchResult {
	return &TouchResult{
		Applied: r.GetApplied(),
		Context: CausalContext{r.GetContext()},
		Report:  writeReportFromProto(r.GetReport()),
		Current: optionalState(r.GetCurrent()),
	}
}

func writeReportFromProto(r *kindredv1.WriteReport) WriteReport {
	return WriteReport{
		Achieved:      Consistency(r.GetAchieved()),
		Acked:         int(r.GetAcked()),
		Hinted:        int(r.GetHinted()),
		Synced:        int(r.GetSynced()),
		Replayed:      r.GetReplayed(),
		Coordinator:   r.GetCoordinator(),
		TopologyEpoch: r.GetTopologyEpoch(),
	}
}
