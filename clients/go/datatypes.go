package kindred

import (
	"context"
	"slices"
	"time"
	"unicode/utf8"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/durationpb"

	kindredv1 "github.com/kindred-db/kindred/clients/go/gen/kindred/v1"
)

// A DataTypeOption configures a CRDT handle. The options are [WithField], [WithInitialTTL], [WithExactCount] and any
// [WriteOption]. A write option applies to every change made through the handle. [WithRequestID] has no effect, because
// each change gets its own ID. To choose the ID of an addition, use [Counter.AddOnce].
type DataTypeOption interface {
	applyToDataType(*field)
}

// WithField selects a nested field instead of the key's top-level value. The path lists field names from outermost to
// innermost. It can have up to 8 names of 1 to 255 bytes each.
func WithField(path ...string) DataTypeOption {
	path = slices.Clone(path)
	return dataTypeOption(func(f *field) { f.path = path })
}

// WithInitialTTL sets the TTL that the value gets when it is first created. The default is the bucket's TTL. Use
// [Client.Touch] to change the TTL later.
func WithInitialTTL(ttl time.Duration) DataTypeOption {
	return dataTypeOption(func(f *field) { f.ttl = durationpb.New(ttl) })
}

type dataTypeOption func(*field)

func (o dataTypeOption) applyToDataType(f *field) { o(f) }

// A Set is a CRDT set of strings. An add wins over a concurrent remove of the same member. Each method makes one call,
// regardless of the number of members.
type Set struct{ field field }

// Set returns a handle to the set stored at key. It does not contact the cluster.
func (c *Client) Set(bucket, key string, opts ...DataTypeOption) *Set {
	return &Set{c.field(bucket, key, opts)}
}

// Add adds members of 1 to 1,024 bytes each.
func (s *Set) Add(ctx context.Context, members ...string) error {
	return s.change(ctx, &kindredv1.SetChange{Add: bytesOf(members)})
}

// Remove removes members. Members that are not in the set are ignored.
func (s *Set) Remove(ctx context.Context, members ...string) error {
	return s.change(ctx, &kindredv1.SetChange{Remove: bytesOf(members)})
}

// Contains reports whether member is in the set. It reads the whole set, so to check several members, call
// [Set.Members] once instead.
func (s *Set) Contains(ctx context.Context, member string, opts ...ReadOption) (bool, error) {
	members, err := s.Members(ctx, opts...)
	return slices.Contains(members, member), err
}

// Members returns the members of the set in sorted order.
func (s *Set) Members(ctx context.Context, opts ...ReadOption) ([]string, error) {
	value, err := s.field.read(ctx, opts)
	if err != nil {
		return nil, err
	}
	members := make([]string, len(value.GetSet().GetMembers()))
	for i, member := range value.GetSet().GetMembers() {
		members[i] = string(member)
	}
	return members, nil
}

func (s *Set) change(ctx context.Context, change *kindredv1.SetChange) error {
	if len(change.Add)+len(change.Remove) == 0 {
		return nil
	}
	_, err := s.field.change(ctx, &kindredv1.Change{Change: &kindredv1.Change_Set{Set: change}})
	return err
}

func bytesOf(members []string) [][]byte {
	all := make([][]byte, len(members))
	for i, member := range members {
		all[i] = []byte(member)
	}
	return all
}

// A Flag is a CRDT boolean. If it is enabled and disabled concurrently, it ends up enabled.
type Flag struct{ field field }

// Flag returns a handle to the flag stored at key. It does not contact the cluster.
func (c *Client) Flag(bucket, key string, opts ...DataTypeOption) *Flag {
	return &Flag{c.field(bucket, key, opts)}
}

// Enable turns the flag on.
func (f *Flag) Enable(ctx context.Context) error { return f.change(ctx, true) }

// Disable turns the flag off.
func (f *Flag) Disable(ctx context.Context) error { return f.change(ctx, false) }

func (f *Flag) change(ctx context.Context, on bool) error {
	_, err := f.field.change(ctx, &kindredv1.Change{Change: &kindredv1.Change_Flag{Flag: on}})
	return err
}

// Enabled reports whether the flag is on. A flag that was never enabled is off.
func (f *Flag) Enabled(ctx context.Context, opts ...ReadOption) (bool, error) {
	value, err := f.field.read(ctx, opts)
	return value.GetFlag(), err
}

// A Register is a CRDT that holds the most recently assigned value.
type Register struct{ field field }

// Register returns a handle to the register stored at key. It does not contact the cluster.
func (c *Client) Register(bucket, key string, opts ...DataTypeOption) *Register {
	return &Register{c.field(bucket, key, opts)}
}

// Assign sets the value.
func (r *Register) Assign(ctx context.Context, value Value) error {
	op := operation{name: "update", write: true, key: r.field.key}
	if err := op.invalid(value); err != nil {
		return err
	}
	_, err := r.field.change(ctx, &kindredv1.Change{Change: &kindredv1.Change_Assign{Assign: value.proto()}})
	return err
}

// Value reads the register. It returns nil if no value has been assigned.
func (r *Register) Value(ctx context.Context, opts ...ReadOption) (*Value, error) {
	merged, err := r.field.read(ctx, opts)
	if merged.GetAssign() == nil {
		return nil, err
	}
	value := valueFromProto(merged.GetAssign())
	return &value, nil
}

// An Extremum is a max register or a min register: a CRDT that keeps the largest or smallest number passed to
// [Extremum.Offer].
type Extremum struct {
	field   field
	largest bool
}

// Maximum returns a handle to the max register stored at key. It does not contact the cluster.
func (c *Client) Maximum(bucket, key string, opts ...DataTypeOption) *Extremum {
	return &Extremum{c.field(bucket, key, opts), true}
}

// Minimum returns a handle to the min register stored at key. It does not contact the cluster.
func (c *Client) Minimum(bucket, key string, opts ...DataTypeOption) *Extremum {
	return &Extremum{c.field(bucket, key, opts), false}
}

// Offer stores n if it is a new maximum (or minimum), and returns the register's resulting value.
func (e *Extremum) Offer(ctx context.Context, n int64) (int64, error) {
	change := &kindredv1.Change{Change: &kindredv1.Change_AtMost{AtMost: n}}
	if e.largest {
		change = &kindredv1.Change{Change: &kindredv1.Change_AtLeast{AtLeast: n}}
	}
	value, err := e.field.changeAndRead(ctx, change)
	number, _ := e.of(value)
	return number, err
}

// Value reads the register. ok is false if the register has no value yet.
func (e *Extremum) Value(ctx context.Context, opts ...ReadOption) (n int64, ok bool, err error) {
	value, err := e.field.read(ctx, opts)
	n, ok = e.of(value)
	return n, ok, err
}

func (e *Extremum) of(value *kindredv1.MergedValue) (n int64, ok bool) {
	switch {
	case value == nil:
		return 0, false
	case e.largest:
		return value.GetAtLeast(), value.AtLeast != nil
	default:
		return value.GetAtMost(), value.AtMost != nil
	}
}

// A field addresses a CRDT: either a key's top-level value or one nested inside it.
type field struct {
	client *Client
	key    Key
	path   []string
	ttl    *durationpb.Duration
	write  []WriteOption
	exact  bool
}

func (c *Client) field(bucket, key string, opts []DataTypeOption) field {
	f := field{client: c, key: Key{bucket, key}}
	for _, opt := range opts {
		opt.applyToDataType(&f)
	}
	return f
}

// change applies a change in one call, with a new request ID.
func (f *field) change(ctx context.Context, change *kindredv1.Change) (*kindredv1.UpdateResponse, error) {
	return f.changeWithID(ctx, change, NewRequestID(), false)
}

// changeWithID applies a change in one call. If resent is true, an earlier call may have used the ID.
func (f *field) changeWithID(ctx context.Context, change *kindredv1.Change, id RequestID, resent bool) (*kindredv1.UpdateResponse, error) {
	op := operation{name: "update", write: true, key: f.key, requestID: id, resent: resent}
	if err := op.invalid(Value{}); err != nil {
		return nil, err
	}
	for _, name := range f.path {
		if !utf8.ValidString(name) {
			return nil, invalidArgument(op, "changes.path", "must be UTF-8")
		}
	}
	change.Path = f.path
	op.staysInRegion = true
	response, err := withDefaults(ctx, f.client, f.key, func(linearizable bool) (*kindredv1.UpdateResponse, error) {
		options := f.client.writeOptions(linearizable, f.write...)
		options.RequestId, options.Retry = id[:], new(resent)
		request := &kindredv1.UpdateRequest{Key: f.key.proto(), Changes: []*kindredv1.Change{change}, Ttl: f.ttl, Options: options}
		return unary(ctx, f.client, &op, request, kindredv1.KeyValueServiceClient.Update)
	})
	if err != nil {
		return nil, err
	}
	f.client.observe(response.GetReport().GetTopologyEpoch())
	return response, nil
}

// changeAndRead applies a change and returns the field's new value.
func (f *field) changeAndRead(ctx context.Context, change *kindredv1.Change) (*kindredv1.MergedValue, error) {
	response, err := f.change(ctx, change)
	if err != nil {
		return nil, err
	}
	return f.valueAfter(ctx, response)
}

// valueAfter returns the field's value right after a change.
func (f *field) valueAfter(ctx context.Context, response *kindredv1.UpdateResponse) (*kindredv1.MergedValue, error) {
	if response.GetValue() == nil { // The value is too large for the response.
		// Without the context, a weak or local read could miss the change.
		return f.read(ctx, []ReadOption{WithMinContext(CausalContext{response.GetContext()})})
	}
	return f.within(response.GetValue()), nil
}

// read returns the field's value, or nil if the field does not exist.
func (f *field) read(ctx context.Context, opts []ReadOption) (*kindredv1.MergedValue, error) {
	version, err := f.version(ctx, opts)
	return f.within(version.GetMerged()), err
}

// version returns the key's only version, or nil if the key is absent.
func (f *field) version(ctx context.Context, opts []ReadOption) (*kindredv1.Version, error) {
	op := operation{name: "get", key: f.key}
	if err := op.invalid(Value{}); err != nil {
		return nil, err
	}
	opts = append(opts[:len(opts):len(opts)], readAllVersions)
	response, err := withDefaults(ctx, f.client, f.key, func(linearizable bool) (*kindredv1.GetResponse, error) {
		return unary(ctx, f.client, &op, f.client.getRequest(linearizable, f.key, opts), getCRDT)
	})
	if err != nil {
		return nil, err
	}
	f.client.observe(response.GetReport().GetTopologyEpoch())
	if len(response.GetVersions()) == 0 {
		return nil, nil
	}
	return response.GetVersions()[0], nil
}

func (f *field) within(value *kindredv1.MergedValue) *kindredv1.MergedValue {
	for _, name := range f.path {
		value = value.GetFields()[name]
	}
	return value
}

// getPlain sends a Get RPC. It returns a type mismatch error if the key holds a CRDT.
func getPlain(kv kindredv1.KeyValueServiceClient, ctx context.Context, r *kindredv1.GetRequest, opts ...grpc.CallOption) (*kindredv1.GetResponse, error) {
	response, err := kv.Get(ctx, r, opts...)
	if err != nil {
		return nil, err
	}
	return response, errorOf(mismatchIfCRDT(response))
}

// getCRDT sends a Get RPC. It returns a type mismatch error if the key holds a plain value.
func getCRDT(kv kindredv1.KeyValueServiceClient, ctx context.Context, r *kindredv1.GetRequest, opts ...grpc.CallOption) (*kindredv1.GetResponse, error) {
	response, err := kv.Get(ctx, r, opts...)
	if err != nil {
		return nil, err
	}
	if response.GetState() == kindredv1.GetResponse_STATE_ABSENT || mismatchIfCRDT(response) != nil {
		return response, nil
	}
	return nil, errorOf(typeMismatch(response, "the key holds a plain value; read it with Get"))
}

// mismatchIfCRDT returns a type mismatch status if the response holds a CRDT, and nil otherwise.
func mismatchIfCRDT(r *kindredv1.GetResponse) *kindredv1.ItemStatus {
	if len(r.GetVersions()) == 0 || r.GetVersions()[0].GetMerged() == nil {
		return nil
	}
	return typeMismatch(r, "the key holds a CRDT; read it with Counter, Set or another data type")
}

// typeMismatch builds the same status that a node returns when a write doesn't match the key's type. Nodes don't check
// the type on reads, so the client has to do that itself.
func typeMismatch(r *kindredv1.GetResponse, message string) *kindredv1.ItemStatus {
	return &kindredv1.ItemStatus{
		Code:    int32(codes.FailedPrecondition),
		Message: message,
		Detail: &kindredv1.ErrorDetail{
			Reason: kindredv1.ErrorReason_ERROR_REASON_TYPE_MISMATCH,
			// If this was a write, it was not applied: a node returns the current value only when it rejects a write.
			WriteOutcome: kindredv1.WriteOutcome_WRITE_OUTCOME_NOT_APPLIED,
			SafeToRetry:  true,
			Context:      r.GetContext(),
		},
	}
}

// errorOf converts an item's status to a gRPC error.
func errorOf(s *kindredv1.ItemStatus) error {
	if s == nil {
		return nil
	}
	st, err := status.New(codes.Code(s.GetCode()), s.GetMessage()).WithDetails(s.GetDetail())
	if err != nil {
		return err
	}
	return st.Err()
}
