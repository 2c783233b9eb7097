package kindred

import (
	"context"
	"unicode/utf8"

	"google.golang.org/grpc"
	"google.golang.org/grpc/peer"
	"google.golang.org/protobuf/proto"

	kindredv1 "github.com/kindred-db/kindred/clients/go/gen/kindred/v1"
)

// A GetResult is the state of one key: [*Found], [*Conflict] or [*Absent]. Use a type switch to distinguish them. Scans
// and watches can also return [*Merged]. Other packages cannot implement this interface.
type GetResult interface {
	// CausalContext returns a context that covers all stored versions, including deletions. Pass it the next time you
	// write the key.
	CausalContext() CausalContext
	// ReadReport returns details about how the read was served.
	ReadReport() ReadReport

	isGetResult()
}

// Found is a key with a single version, or the version that [PickLatest] chose.
type Found struct {
	Version
	Context CausalContext
	Report  ReadReport
	// Revision identifies this state of the key and increases with every write. It is 0 if the bucket is not
	// linearizable.
	Revision uint64
}

// Conflict is a key with several concurrent versions. Merge them and put the result with Context, or use
// [Client.Update].
type Conflict struct {
	// Versions are sorted by dot; at least one has a value.
	Versions []Version
	Context  CausalContext
	Report   ReadReport
}

// Absent is a key that was never written, was deleted or has expired. Pass its Context to a put that recreates the key,
// so that the put supersedes the deletion instead of being concurrent with it.
type Absent struct {
	Context CausalContext
	Report  ReadReport
	// Revision has the same meaning as [Found.Revision]. It is 0 if the key was never written or the bucket is not
	// linearizable.
	Revision uint64
}

// Merged is a key that holds a CRDT, as returned by a scan or watch. [Client.Get] fails with [ErrTypeMismatch] for such
// a key.
type Merged struct {
	// Value is the CRDT's protobuf message. For example, Value.GetCount() returns the value of a counter.
	Value   *kindredv1.MergedValue
	Context CausalContext
}

// CausalContext returns r.Context.
func (r *Merged) CausalContext() CausalContext { return r.Context }

// ReadReport returns an empty report.
func (r *Merged) ReadReport() ReadReport { return ReadReport{} }

// CausalContext returns r.Context.
func (r *Found) CausalContext() CausalContext { return r.Context }

// ReadReport returns r.Report.
func (r *Found) ReadReport() ReadReport { return r.Report }

// CausalContext returns r.Context.
func (r *Conflict) CausalContext() CausalContext { return r.Context }

// ReadReport returns r.Report.
func (r *Conflict) ReadReport() ReadReport { return r.Report }

// CausalContext returns r.Context.
func (r *Absent) CausalContext() CausalContext { return r.Context }

// ReadReport returns r.Report.
func (r *Absent) ReadReport() ReadReport { return r.Report }

func (*Found) isGetResult()    {}
func (*Conflict) isGetResult() {}
func (*Absent) isGetResult()   {}
func (*Merged) isGetResult()   {}

// A ReadReport describes how a read was served.
type ReadReport struct {
	// Achieved is the consistency level that was met, or BucketConsistency if the read used [WithReplicas].
	Achieved Consistency
	// ReplicasAsked is the number of replicas contacted. ReplicasAnswered is how many of them responded, and
	// ReplicasAgreed is how many of those already held the returned state.
	ReplicasAsked, ReplicasAnswered, ReplicasAgreed int
	// RepairStarted is true if the read started repairing stale replicas.
	RepairStarted bool
	// Coordinator is the ID of the node that coordinated the read.
	Coordinator string
	// TopologyEpoch is the cluster map version that was used to choose the replicas.
	TopologyEpoch uint64
}

// Get reads a key. It returns [*Absent] for a missing key and [*Conflict] for a key with siblings. Neither is an error.
func (c *Client) Get(ctx context.Context, bucket, key string, opts ...ReadOption) (GetResult, error) {
	return c.get(ctx, Key{bucket, key}, opts)
}

func (c *Client) get(ctx context.Context, key Key, opts []ReadOption) (GetResult, error) {
	response, err := c.getResponse(ctx, key, opts)
	if err != nil {
		return nil, err
	}
	return getResultFromProto(response), nil
}

func (c *Client) getResponse(ctx context.Context, key Key, opts []ReadOption) (*kindredv1.GetResponse, error) {
	op := operation{name: "get", key: key}
	if err := op.invalid(Value{}); err != nil {
		return nil, err
	}
	response, err := withDefaults(ctx, c, key, func(linearizable bool) (*kindredv1.GetResponse, error) {
		return unary(ctx, c, &op, c.getRequest(linearizable, key, opts), getPlain)
	})
	if err != nil {
		return nil, err
	}
	c.observe(response.GetReport().GetTopologyEpoch())
	return response, nil
}

func (c *Client) getRequest(linearizable bool, key Key, opts []ReadOption) *kindredv1.GetRequest {
	return &kindredv1.GetRequest{Key: key.proto(), Options: c.readOptions(linearizable, opts)}
}

// readOptions applies opts on top of the client's defaults. Callers must not modify the result, which is shared if opts
// is empty. For a linearizable bucket, it omits the default levels.
func (c *Client) readOptions(linearizable bool, opts []ReadOption) *kindredv1.ReadOptions {
	if len(opts) == 0 && !linearizable {
		return c.options.read
	}
	o := new(kindredv1.ReadOptions)
	if c.options.read != nil {
		o = proto.CloneOf(c.options.read)
	}
	if linearizable {
		o.Strength, o.Fallback = nil, nil
	}
	for _, opt := range opts {
		opt.applyToRead(o)
	}
	return o
}

// stateFromProto is like getResultFromProto, but also handles CRDTs.
func stateFromProto(r *kindredv1.GetResponse) GetResult {
	for _, version := range r.GetVersions() {
		if merged := version.GetMerged(); merged != nil {
			return &Merged{Value: merged, Context: CausalContext{r.GetContext()}}
		}
	}
	return getResultFromProto(r)
}

func getResultFromProto(r *kindredv1.GetResponse) GetResult {
	report, causal := readReportFromProto(r.GetReport()), CausalContext{r.GetContext()}
	switch r.GetState() {
	case kindredv1.GetResponse_STATE_FOUND:
		found := &Found{Context: causal, Report: report, Revision: r.GetRevision()}
		for _, version := range r.GetVersions() {
			found.Version = versionFromProto(version)
		}
		return found
	case kindredv1.GetResponse_STATE_CONFLICT:
		versions := make([]Version, len(r.GetVersions()))
		for i, version := range r.GetVersions() {
			versions[i] = versionFromProto(version)
		}
		return &Conflict{Versions: versions, Context: causal, Report: report}
	default:
		return &Absent{Context: causal, Report: report, Revision: r.GetRevision()}
	}
}

func readReportFromProto(r *kindredv1.ReadReport) ReadReport {
	return ReadReport{
		Achieved:         Consistency(r.GetAchieved()),
		ReplicasAsked:    int(r.GetReplicasAsked()),
		ReplicasAnswered: int(r.GetReplicasAnswered()),
		ReplicasAgreed:   int(r.GetReplicasAgreed()),
		RepairStarted:    r.GetRepairStarted(),
		Coordinator:      r.GetCoordinator(),
		TopologyEpoch:    r.GetTopologyEpoch(),
	}
}

// unary executes an operation by calling the given unary RPC method.
func unary[Request, Response any](
	ctx context.Context, c *Client, op *operation, request *Request,
	method func(kindredv1.KeyValueServiceClient, context.Context, *Request, ...grpc.CallOption) (*Response, error),
) (*Response, error) {
	response, _, err := unaryWrite(ctx, c, op, request, method)
	return response, err
}

// unaryWrite is like unary, but also reports whether an earlier, failed attempt may have been applied.
func unaryWrite[Request, Response any](
	ctx context.Context, c *Client, op *operation, request *Request,
	method func(kindredv1.KeyValueServiceClient, context.Context, *Request, ...grpc.CallOption) (*Response, error),
) (response *Response, unknown bool, err error) {
	if err := op.invalidTTL(request); err != nil {
		return nil, false, err
	}
	a, isTransaction := c.newAttempts(op), false
	a.op.allowResending(request)
	a.op.lease = isLeaseCall(request)
	if put, ok := any(request).(*kindredv1.PutRequest); ok {
		a.op.takesLock = put.WaiterId != nil
	}
	switch any(request).(type) {
	case *kindredv1.GetRequest, *kindredv1.PutRequest, *kindredv1.DeleteRequest, *kindredv1.UpdateRequest:
		a.op.batchable = !a.op.lease
	case *kindredv1.TransactRequest:
		isTransaction, a.op.batchable = true, true
	}
	err = c.run(ctx, a, func(ctx context.Context, a *attempts) (sent bool, err error) {
		if unknown = a.unknown; unknown || isTransaction && a.count > 1 {
			markRetry(request)
		}
		// gRPC sets the peer address as soon as it opens a stream for the call. If there is no address, nothing was
		// sent.
		var to peer.Peer
		if a.op.lease {
			conn, release, err := a.endpoint.leases.acquire()
			if err != nil {
				return false, err
			}
			defer release()
			response, err = method(kindredv1.NewKeyValueServiceClient(conn), ctx, request, grpc.Peer(&to))
			return to.Addr != nil, err
		}
		// Retries are never batched, so a problem that affects only streams costs a call at most one attempt.
		if a.count == 1 {
			c.endpoints.inFlight.Add(1)
			defer c.endpoints.inFlight.Add(-1)
			// A busy client also batches the first calls of a run, when the endpoint has none in flight yet.
			if b := a.endpoint.batcher; b != nil && a.op.batchable && !a.op.isLarge() && c.endpoints.busy() {
				kv := &batchingClient{KeyValueServiceClient: a.endpoint.kv, batcher: b}
				response, err = method(kv, ctx, request, grpc.Peer(&to))
				return kv.sent || to.Addr != nil, err
			}
		}
		response, err = method(a.endpoint.kv, ctx, request, grpc.Peer(&to))
		return to.Addr != nil, err
	})
	if err != nil {
		return nil, unknown, err
	}
	if op.write && c.routing != nil {
		c.routing.wrote(op.key, response)
	}
	return response, unknown, op.missingState(request, response)
}

// isLeaseCall reports whether a request has the form in which a lock's holder renews or releases it.
func isLeaseCall(request any) bool {
	switch r := request.(type) {
	case *kindredv1.TouchRequest:
		return len(r.GetContext()) > 0 && Consistency(r.GetOptions().GetConsistency()) == Linearizable
	case *kindredv1.DeleteRequest:
		return len(r.GetContext()) > 0 && Consistency(r.GetOptions().GetConsistency()) == Linearizable
	}
	return false
}

// markRetry flags a write as a retry of an attempt that may have been applied. Without the flag, a node that has
// forgotten the request ID would treat the write as new.
func markRetry(request any) {
	write, ok := request.(interface {
		GetOptions() *kindredv1.WriteOptions
	})
	if ok && write.GetOptions() != nil {
		write.GetOptions().Retry = proto.Bool(true)
	}
}

// invalidKey is like operation.invalid, but for calls that have a key and no value.
func (op *operation) invalidKey() error {
	return op.invalid(Value{})
}

// invalid returns an error if the input is not valid UTF-8 where protobuf requires it. Without this check, the caller
// would see an internal error.
func (op *operation) invalid(value Value) error {
	field := ""
	if !utf8.ValidString(op.key.bucketName()) {
		field = "key.bucket"
	} else {
		field = value.invalidUTF8()
	}
	if field != "" {
		return invalidArgument(*op, field, "must be UTF-8")
	}
	return nil
}
