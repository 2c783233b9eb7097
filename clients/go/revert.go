package kindred

import (
	"context"
	"errors"
	"slices"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/peer"
	"google.golang.org/protobuf/types/known/timestamppb"

	kindredv1 "github.com/kindred-db/kindred/clients/go/gen/kindred/v1"
)

// A RevertOutcome says what a revert did to a key, or would do in a dry run. Only the revert of a range skips keys.
type RevertOutcome int32

const (
	// RevertRestored means that the revert stored the earlier value.
	RevertRestored = RevertOutcome(kindredv1.RevertOutcome_REVERT_OUTCOME_RESTORED)
	// RevertDeleted means that the key had no value at that point.
	RevertDeleted = RevertOutcome(kindredv1.RevertOutcome_REVERT_OUTCOME_DELETED)
	// RevertUnchanged means that the key already has the earlier state.
	RevertUnchanged = RevertOutcome(kindredv1.RevertOutcome_REVERT_OUTCOME_UNCHANGED)
	// RevertChangedSince means that the key was skipped, because it has a later write that the revert doesn't undo.
	RevertChangedSince = RevertOutcome(kindredv1.RevertOutcome_REVERT_OUTCOME_CHANGED_SINCE)
	// RevertOutOfReach means that the key was skipped, because its history doesn't reach the time.
	RevertOutOfReach = RevertOutcome(kindredv1.RevertOutcome_REVERT_OUTCOME_OUT_OF_REACH)
	// RevertFailed means that the key was skipped, because its write was rejected.
	RevertFailed = RevertOutcome(kindredv1.RevertOutcome_REVERT_OUTCOME_FAILED)
)

// String returns the name of the outcome in the API, for example "RESTORED".
func (o RevertOutcome) String() string {
	return enumName("REVERT_OUTCOME_", kindredv1.RevertOutcome(o))
}

// A RevertOption is a [Point], a [WriteOption] wrapped in [RevertingWith], or [WithDryRun].
type RevertOption interface {
	applyToRevert(*kindredv1.RevertRequest)
}

// A RevertRangeOption configures the revert of a prefix or of a whole bucket.
type RevertRangeOption interface {
	applyToRevertRange(*kindredv1.RevertRangeRequest)
}

// A DryRunOption applies to both kinds of revert.
type DryRunOption interface {
	RevertOption
	RevertRangeOption
}

// WithDryRun makes a revert report its outcomes without writing anything.
func WithDryRun() DryRunOption { return dryRunOption{} }

// RevertingWith sets the options of a revert's write.
func RevertingWith(opts ...WriteOption) RevertOption { return revertWriteOption(opts) }

// WithWrittenBefore skips the keys that were written at or after t. The default is the start of the call.
func WithWrittenBefore(t time.Time) RevertRangeOption {
	return revertRangeOption(func(r *kindredv1.RevertRangeRequest) { r.WrittenBefore = timestamppb.New(t) })
}

// WithDeletionsOnly restores only the keys that have been deleted, and changes no key that has a value.
func WithDeletionsOnly() RevertRangeOption {
	return revertRangeOption(func(r *kindredv1.RevertRangeRequest) { r.DeletionsOnly = true })
}

// WithAuthor undoes only the writes of one identity.
func WithAuthor(author string) RevertRangeOption {
	return revertRangeOption(func(r *kindredv1.RevertRangeRequest) { r.Author = &author })
}

func (p Point) applyToRevert(r *kindredv1.RevertRequest) { r.To = p.message }

type dryRunOption struct{}

func (dryRunOption) applyToRevert(r *kindredv1.RevertRequest)           { r.DryRun = true }
func (dryRunOption) applyToRevertRange(r *kindredv1.RevertRangeRequest) { r.DryRun = true }

type revertWriteOption []WriteOption

func (opts revertWriteOption) applyToRevert(r *kindredv1.RevertRequest) {
	for _, opt := range opts {
		opt.applyToWrite(r.Options)
	}
}

type revertRangeOption func(*kindredv1.RevertRangeRequest)

func (f revertRangeOption) applyToRevertRange(r *kindredv1.RevertRangeRequest) { f(r) }

// A RevertResult is the result of reverting one key.
type RevertResult struct {
	Outcome RevertOutcome
	// Context covers the key's state after the revert.
	Context CausalContext
	// Revision is 0 if the bucket is not linearizable.
	Revision uint64
}

// Revert restores a key to a [Point], or else to its state before the latest write. A revert is a new write, and never
// replaces a change that it hasn't read. The bucket must have [HistorySettings].
func (c *Client) Revert(ctx context.Context, bucket, key string, opts ...RevertOption) (RevertResult, error) {
	op := operation{name: "revert", write: true, key: Key{bucket, key}}
	if err := op.invalidKey(); err != nil {
		return RevertResult{}, err
	}
	response, err := withDefaults(ctx, c, op.key, func(linearizable bool) (response *kindredv1.RevertResponse, err error) {
		request := &kindredv1.RevertRequest{Key: op.key.proto(), Options: c.writeOptions(linearizable)}
		for _, opt := range opts {
			opt.applyToRevert(request)
		}
		ensureRequestID(request.Options)
		op.identify(request.Options)
		err = c.attempt(ctx, op, func(ctx context.Context, a *attempts) (sent bool, err error) {
			if a.unknown {
				markRetry(request)
			}
			var to peer.Peer
			response, err = kindredv1.NewHistoryServiceClient(a.endpoint.conn).Revert(ctx, request, grpc.Peer(&to))
			return to.Addr != nil, err
		})
		return response, err
	})
	return RevertResult{RevertOutcome(response.GetOutcome()), CausalContext{response.GetContext()}, response.GetRevision()}, err
}

// Revert is like [Client.Revert].
func (b *Bucket[T]) Revert(ctx context.Context, key string, opts ...RevertOption) (RevertResult, error) {
	return b.client.Revert(ctx, b.name, key, opts...)
}

// A SkippedKey is a key that the revert of a range has left alone.
type SkippedKey struct {
	Key, Group string
	Outcome    RevertOutcome
	// Reason says why the key is out of reach or has failed.
	Reason string
}

// A RevertRangeResult is the result of reverting a prefix or a whole bucket.
type RevertRangeResult struct {
	Restored, Deleted, Unchanged uint64
	Skipped                      []SkippedKey
	// WrittenBefore is the time from which the revert has preserved writes.
	WrittenBefore time.Time
}

// RevertPrefix restores the keys under a prefix to their state at a time. It restores deleted keys, deletes newer ones, and
// skips those that are written during the call. It isn't atomic, and resumes after interruptions as a [Scan] does.
//
// If it fails, it also returns the result so far. Call it again with that result's WrittenBefore in [WithWrittenBefore],
// so that it preserves the writes made since the first call.
func (c *Client) RevertPrefix(ctx context.Context, bucket, prefix string, to time.Time, opts ...RevertRangeOption) (RevertRangeResult, error) {
	op := operation{name: "revert prefix", write: true, key: Key{Bucket: bucket}}
	if prefix == "" {
		return RevertRangeResult{}, invalidArgument(op, "prefix", "must not be empty; to revert every key, call RevertAll on a Bucket")
	}
	keys := allKeys(bucket)
	keys.Prefix = []byte(prefix)
	return c.revertRange(ctx, op, &kindredv1.RevertRangeRequest{Range: scoped(keys), To: timestamppb.New(to)}, opts)
}

// RevertPrefix is like [Client.RevertPrefix].
func (b *Bucket[T]) RevertPrefix(ctx context.Context, prefix string, to time.Time, opts ...RevertRangeOption) (RevertRangeResult, error) {
	return b.client.RevertPrefix(ctx, b.name, prefix, to, b.revertOptions(opts)...)
}

// RevertAll is like [Client.RevertPrefix], but reverts every key in the group, or in the bucket and all of its groups.
func (b *Bucket[T]) RevertAll(ctx context.Context, to time.Time, opts ...RevertRangeOption) (RevertRangeResult, error) {
	op := operation{name: "revert all", write: true, key: Key{Bucket: b.name}}
	request := &kindredv1.RevertRangeRequest{Range: allKeys(b.name), WholeBucket: true, To: timestamppb.New(to)}
	return b.client.revertRange(ctx, op, request, b.revertOptions(opts))
}

func (b *Bucket[T]) revertOptions(opts []RevertRangeOption) []RevertRangeOption {
	return append(slices.Clip(opts), revertRangeOption(func(r *kindredv1.RevertRangeRequest) {
		r.Local = b.local != nil
		b.scope(r.Range)
	}))
}

func (c *Client) revertRange(
	ctx context.Context, op operation, request *kindredv1.RevertRangeRequest, opts []RevertRangeOption,
) (result RevertRangeResult, err error) {
	for _, opt := range opts {
		opt.applyToRevertRange(request)
	}
	if err := op.invalidKey(); err != nil {
		return result, err
	}
	open := func(ctx context.Context, conn grpc.ClientConnInterface) (grpc.ServerStreamingClient[kindredv1.RevertRangeResponse], error) {
		return kindredv1.NewHistoryServiceClient(conn).RevertRange(ctx, request)
	}
	// A node that rejects the call says why. After other failures, its first message may have been lost.
	started, kind := false, scanKind
	kind.failed = func(e *Error) {
		started = started || e.Detail == nil && e.Code != codes.Unimplemented && e.Attempts > 0
	}
	err = follow(ctx, c, operation{name: op.name}, kind, open, func(m *kindredv1.RevertRangeResponse) bool {
		started, request.ResumeToken, result.WrittenBefore = true, m.GetResumeToken(), timeOf(m.GetWrittenBefore())
		result.Unchanged += m.GetUnchanged()
		for _, key := range m.GetKeys() {
			switch outcome := RevertOutcome(key.GetOutcome()); outcome {
			case RevertRestored:
				result.Restored++
			case RevertDeleted:
				result.Deleted++
			default:
				result.Skipped = append(result.Skipped, SkippedKey{nameOf(key.GetKey()), string(key.GetKey().GetGroup()), outcome, key.GetReason()})
			}
		}
		return !m.GetDone()
	})
	if e, failed := errors.AsType[*Error](err); failed {
		kind.failed(e)
		if e.Outcome = OutcomeNotApplied; started && !request.DryRun {
			e.Outcome = OutcomeUnknown
		}
		if e.Outcome == OutcomeUnknown && !result.WrittenBefore.IsZero() {
			e.Message += "; call it again with WithWrittenBefore at " + result.WrittenBefore.Format(time.RFC3339Nano)
		}
	}
	return result, err
}
