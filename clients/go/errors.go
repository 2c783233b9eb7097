package kindred

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"strings"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	kindredv1 "github.com/kindred-db/kindred/clients/go/gen/kindred/v1"
)

// Failure reasons to match with [errors.Is]. docs/reference/errors.md in the Kindred repository explains how to handle
// each one.
var (
	// ErrNotEnoughReplicas means that too few replicas are up for the consistency level. Nothing was written.
	ErrNotEnoughReplicas error = reasonError(ReasonNotEnoughReplicas)
	// ErrQuorumTimeout means that too few replicas responded in time.
	ErrQuorumTimeout error = reasonError(ReasonQuorumTimeout)
	// ErrReplicaFailure means that so many replicas failed that the consistency level can't be met.
	ErrReplicaFailure error = reasonError(ReasonReplicaFailure)
	// ErrContextNotReached means that no responding replica has the versions that the causal context covers.
	ErrContextNotReached error = reasonError(ReasonContextNotReached)
	// ErrContextInvalid means that a causal context is corrupt, or belongs to another key or cluster.
	ErrContextInvalid error = reasonError(ReasonContextInvalid)
	// ErrConflict means that the key has siblings, but the call requires a single version. A [*ConflictError] also
	// matches it.
	ErrConflict error = reasonError(ReasonConflict)
	// ErrTooManySiblings means that the key has reached its bucket's limit on versions.
	ErrTooManySiblings error = reasonError(ReasonTooManySiblings)
	// ErrTypeMismatch means that the key holds a CRDT and the call expected a plain value, or vice versa.
	ErrTypeMismatch error = reasonError(ReasonTypeMismatch)
	// ErrRequestIDReused means that the request ID was already used for a different write.
	ErrRequestIDReused error = reasonError(ReasonRequestIDReused)
	// ErrTooLarge means that a field exceeds its size limit. [ErrorDetail.Field] names the field.
	ErrTooLarge error = reasonError(ReasonTooLarge)
	// ErrNodeOverloaded means that the node is at capacity.
	ErrNodeOverloaded error = reasonError(ReasonNodeOverloaded)
	// ErrDiskFull means that the node's disk is full.
	ErrDiskFull error = reasonError(ReasonDiskFull)
	// ErrKeyExists means that the write required the key to be absent, but it has a value.
	ErrKeyExists error = reasonError(ReasonKeyExists)
	// ErrInvalidRequest means that an argument is invalid. [ErrorDetail.Field] names the argument.
	ErrInvalidRequest error = reasonError(ReasonInvalidRequest)
	// ErrBucketUnknown means that the bucket does not exist.
	ErrBucketUnknown error = reasonError(ReasonBucketUnknown)
	// ErrNotReady means that the node isn't serving requests yet. Only the HTTP API returns this reason.
	ErrNotReady error = reasonError(ReasonNotReady)
	// ErrResumeInvalid means that a resume token is corrupt, or belongs to another key range or cluster. Start over
	// without a token.
	ErrResumeInvalid error = reasonError(ReasonResumeInvalid)
	// ErrNodeDraining means that the node is shutting down.
	ErrNodeDraining error = reasonError(ReasonNodeDraining)
	// ErrStorageFailed means that the node's disk failed or its data is corrupt.
	ErrStorageFailed error = reasonError(ReasonStorageFailed)
	// ErrContention means that the leader of a linearizable key changed while the write was in flight.
	ErrContention error = reasonError(ReasonContention)
	// ErrRequestForgotten means that the write was retried too late to determine whether the first attempt was applied.
	ErrRequestForgotten error = reasonError(ReasonRequestForgotten)
	// ErrWriterExpired means that the server no longer tracks this client's additions to an exact counter. See
	// [WithExactCount].
	ErrWriterExpired error = reasonError(ReasonWriterExpired)
)

var (
	// ErrOutcomeUnknown matches any failed write that may have been applied, or may still be applied later.
	ErrOutcomeUnknown = errors.New("kindred: the outcome of the write is unknown")
	// ErrClosed matches operations that failed because the [Client] or [Pipeline] was closed.
	ErrClosed = errors.New("kindred: closed")
)

// A reasonError is a sentinel for errors.Is. Calls never return it directly; they return an *Error.
type reasonError Reason

func (e reasonError) Error() string { return "kindred: " + Reason(e).String() }

// Reason is the specific cause of a failure. The gRPC code gives only the general class.
type Reason int32

const (
	// ReasonUnspecified means that the server gave no reason, or one that this client doesn't recognize. Use the gRPC
	// code instead.
	ReasonUnspecified       = Reason(kindredv1.ErrorReason_ERROR_REASON_UNSPECIFIED)
	ReasonNotEnoughReplicas = Reason(kindredv1.ErrorReason_ERROR_REASON_NOT_ENOUGH_REPLICAS)
	ReasonQuorumTimeout     = Reason(kindredv1.ErrorReason_ERROR_REASON_QUORUM_TIMEOUT)
	ReasonReplicaFailure    = Reason(kindredv1.ErrorReason_ERROR_REASON_REPLICA_FAILURE)
	ReasonContextNotReached = Reason(kindredv1.ErrorReason_ERROR_REASON_CONTEXT_NOT_REACHED)
	ReasonContextInvalid    = Reason(kindredv1.ErrorReason_ERROR_REASON_CONTEXT_INVALID)
	ReasonConflict          = Reason(kindredv1.ErrorReason_ERROR_REASON_CONFLICT)
	ReasonTooManySiblings   = Reason(kindredv1.ErrorReason_ERROR_REASON_TOO_MANY_SIBLINGS)
	ReasonTypeMismatch      = Reason(kindredv1.ErrorReason_ERROR_REASON_TYPE_MISMATCH)
	ReasonRequestIDReused   = Reason(kindredv1.ErrorReason_ERROR_REASON_REQUEST_ID_REUSED)
	ReasonTooLarge          = Reason(kindredv1.ErrorReason_ERROR_REASON_TOO_LARGE)
	ReasonNodeOverloaded    = Reason(kindredv1.ErrorReason_ERROR_REASON_NODE_OVERLOADED)
	ReasonDiskFull          = Reason(kindredv1.ErrorReason_ERROR_REASON_DISK_FULL)
	ReasonKeyExists         = Reason(kindredv1.ErrorReason_ERROR_REASON_KEY_EXISTS)
	ReasonInvalidRequest    = Reason(kindredv1.ErrorReason_ERROR_REASON_INVALID_REQUEST)
	ReasonBucketUnknown     = Reason(kindredv1.ErrorReason_ERROR_REASON_BUCKET_UNKNOWN)
	ReasonNotReady          = Reason(kindredv1.ErrorReason_ERROR_REASON_NOT_READY)
	ReasonResumeInvalid     = Reason(kindredv1.ErrorReason_ERROR_REASON_RESUME_INVALID)
	ReasonNodeDraining      = Reason(kindredv1.ErrorReason_ERROR_REASON_NODE_DRAINING)
	ReasonStorageFailed     = Reason(kindredv1.ErrorReason_ERROR_REASON_STORAGE_FAILED)
	ReasonLateWrite         = Reason(kindredv1.ErrorReason_ERROR_REASON_LATE_WRITE)
	ReasonRetryUnsafe       = Reason(kindredv1.ErrorReason_ERROR_REASON_RETRY_UNSAFE)
	ReasonContention        = Reason(kindredv1.ErrorReason_ERROR_REASON_CONTENTION)
	ReasonRequestForgotten  = Reason(kindredv1.ErrorReason_ERROR_REASON_REQUEST_FORGOTTEN)
	ReasonWriterExpired     = Reason(kindredv1.ErrorReason_ERROR_REASON_WRITER_EXPIRED)
)

// String returns the name of the reason in the API, for example "NOT_ENOUGH_REPLICAS".
func (r Reason) String() string {
	return enumName("ERROR_REASON_", kindredv1.ErrorReason(r))
}

// transient reports whether a retry may succeed on another node or after a short delay.
func (r Reason) transient() bool {
	switch r {
	case ReasonNotEnoughReplicas, ReasonQuorumTimeout, ReasonReplicaFailure, ReasonContextNotReached,
		ReasonNodeOverloaded, ReasonDiskFull, ReasonNodeDraining, ReasonStorageFailed, ReasonRetryUnsafe, ReasonLateWrite,
		ReasonContention:
		return true
	}
	return false
}

// Outcome indicates whether a failed write was applied.
type Outcome int32

const (
	// OutcomeNone means that the call was not a write.
	OutcomeNone = Outcome(kindredv1.WriteOutcome_WRITE_OUTCOME_UNSPECIFIED)
	// OutcomeNotApplied means that the write was not applied and will never become visible.
	OutcomeNotApplied = Outcome(kindredv1.WriteOutcome_WRITE_OUTCOME_NOT_APPLIED)
	// OutcomeUnknown means that a replica may hold the write, so it may become visible later. Retry it with the same
	// request ID, or call [Client.WriteOutcome].
	OutcomeUnknown = Outcome(kindredv1.WriteOutcome_WRITE_OUTCOME_UNKNOWN)
	// OutcomeApplied means that the write succeeded, but the client can't return the value that you asked for.
	OutcomeApplied Outcome = -1
)

// String returns "NONE", "NOT_APPLIED", "UNKNOWN" or "APPLIED".
func (o Outcome) String() string {
	switch o {
	case OutcomeNone:
		return "NONE"
	case OutcomeApplied:
		return "APPLIED"
	}
	return enumName("WRITE_OUTCOME_", kindredv1.WriteOutcome(o))
}

// An Error describes a failed operation. Use [errors.As] to extract it. It also works with [status.FromError] and
// [status.Code].
//
// [errors.Is] matches an Error against the sentinel for its reason, such as [ErrNotEnoughReplicas], and against
// [ErrOutcomeUnknown] if the write may have been applied. If the caller's context ended the operation, the Error also
// matches [context.Canceled] or [context.DeadlineExceeded].
type Error struct {
	// Op is the name of the operation, such as "get", "put" or "delete".
	Op string
	// Code is the gRPC code of the last attempt.
	Code codes.Code
	// Message is a human-readable description of the failure.
	Message string
	// Reason is the cause of the failure, or ReasonUnspecified if Detail is nil.
	Reason Reason
	// Outcome indicates whether a write may have been applied, taking all attempts into account.
	Outcome Outcome
	// SafeToRetry is true if the same request, with the same request ID, can be resent without being applied twice. It
	// does not imply that a retry will succeed.
	SafeToRetry bool
	// RequestID is the write's request ID. Use it to retry the write or to call [Client.WriteOutcome]. It is zero if
	// the call was not a write, or was rejected before an ID was assigned.
	RequestID RequestID
	// Attempts is the number of attempts made. It is 0 if the operation never started.
	Attempts int
	// Endpoint is the address that the last attempt was sent to, or empty if there was no attempt.
	Endpoint string
	// Detail holds the details that the server returned, or nil if it returned none.
	Detail *ErrorDetail

	cause  error
	region string
}

// Region returns the region that has too few replicas. It is empty unless the consistency level counts them by region.
func (e *Error) Region() string { return e.region }

// An ErrorDetail holds the server's details about a failure.
type ErrorDetail struct {
	// RetryAfter is how long to wait before retrying, or 0 if the server did not specify a delay.
	RetryAfter time.Duration
	// Required is the number of replicas that the consistency level requires. Alive is the number that were up, and
	// Answered is the number that responded.
	Required, Alive, Answered int
	// Failures lists the replicas that failed.
	Failures []ReplicaFailure
	// TopologyEpoch is the cluster map version that the coordinator used, or 0 if not applicable.
	TopologyEpoch uint64
	// Context is a causal context that covers the stored versions. It is set for ErrTooManySiblings, ErrConflict,
	// ErrKeyExists and ErrTypeMismatch. For the first three, a put with this context resolves the conflict.
	Context CausalContext
	// Field is the path of the rejected field, such as "key.key".
	Field string
}

// A ReplicaFailure identifies a replica that failed and gives the reason.
type ReplicaFailure struct {
	NodeID string
	Reason Reason
}

// Error returns a one-line description of the failure.
func (e *Error) Error() string {
	var b strings.Builder
	fmt.Fprintf(&b, "kindred: %s: %s", e.Op, e.Code)
	if e.Reason != ReasonUnspecified {
		fmt.Fprintf(&b, " (%s)", e.Reason)
	}
	if e.Message != "" {
		fmt.Fprintf(&b, ": %s", e.Message)
	}
	switch e.Outcome {
	case OutcomeNotApplied:
		b.WriteString("; not applied")
	case OutcomeUnknown:
		b.WriteString("; may have been applied")
	case OutcomeApplied:
		b.WriteString("; the write was applied")
	}
	if e.Attempts > 1 {
		fmt.Fprintf(&b, "; %d attempts", e.Attempts)
		if e.Endpoint != "" {
			fmt.Fprintf(&b, ", last at %s", e.Endpoint)
		}
	}
	return b.String()
}

// Unwrap returns the error that made the client give up, such as [context.Canceled], or nil.
func (e *Error) Unwrap() error { return e.cause }

// Is reports whether target is the sentinel for the error's reason. If the outcome is unknown, [ErrOutcomeUnknown] also
// matches. Every timeout matches [context.DeadlineExceeded].
func (e *Error) Is(target error) bool {
	if target == ErrOutcomeUnknown {
		return e.Outcome == OutcomeUnknown
	}
	if target == context.DeadlineExceeded {
		// gRPC or the server can notice the deadline just before the context does.
		return e.Code == codes.DeadlineExceeded
	}
	reason, ok := target.(reasonError)
	return ok && Reason(reason) == e.Reason
}

// GRPCStatus returns the status for [status.FromError]. The status has no details; use Detail instead.
func (e *Error) GRPCStatus() *status.Status { return status.New(e.Code, e.Message) }

// A ConflictError is returned by [Client.Update] and the methods of [Bucket] when they cannot resolve a key's siblings.
// [errors.Is] matches it against [ErrConflict].
type ConflictError struct {
	Key Key
	// Versions holds the siblings that the update last read. It is empty if the update wrote the key and then failed to
	// read it back.
	Versions []Version
	// Context covers Versions. If Applied is true, it also covers the version that the update wrote. A put with this
	// context resolves the conflict.
	Context CausalContext
	// Applied is true if the update wrote its value but then failed to merge the siblings.
	Applied bool

	cause error
	// read is true if the error comes from a read instead of an update.
	read bool
}

// Error returns a one-line description of the failure.
func (e *ConflictError) Error() string {
	if e.read {
		return fmt.Sprintf("kindred: key %q in bucket %q has %d concurrent versions; merge them with Bucket.WithResolver",
			e.Key.Key, e.Key.normal().Bucket, len(e.Versions))
	}
	var b strings.Builder
	fmt.Fprintf(&b, "kindred: update of %q in bucket %q: ", e.Key.Key, e.Key.normal().Bucket)
	if len(e.Versions) > 1 {
		fmt.Fprintf(&b, "%d concurrent versions", len(e.Versions))
	} else {
		b.WriteString("concurrent writes")
	}
	if e.Applied {
		b.WriteString(", including this update")
	} else {
		b.WriteString("; nothing was written")
	}
	if e.cause != nil {
		fmt.Fprintf(&b, ": %v", e.cause)
	}
	return b.String()
}

// Unwrap returns the reason that the siblings could not be resolved, or nil if there is no [Resolver].
func (e *ConflictError) Unwrap() error { return e.cause }

// Is reports whether target is [ErrConflict].
func (e *ConflictError) Is(target error) bool { return target == ErrConflict }

// A failure describes one failed attempt.
type failure struct {
	code    codes.Code
	message string
	detail  *kindredv1.ErrorDetail
	// sent is false only if the request definitely did not reach a server.
	sent bool
	// connectFailure explains why the connection failed. It is nil if the client connected or the cause is unknown.
	connectFailure *connectFailure
	// streamEnded is true if the attempt failed because its pipeline stream ended, possibly for an unrelated reason.
	streamEnded bool
	// tokenExpired is true if the stream's access token expired while the stream was open.
	tokenExpired bool
}

// Error lets an attempt return a failure that a gRPC status can't express.
func (f failure) Error() string { return f.message }

// unsendableMetadata matches the messages with which gRPC rejects a call's metadata before it sends anything.
var unsendableMetadata = regexp.MustCompile(`^(header key |header list size to send|there is an empty key in the header)`)

// failureOf converts a gRPC error to a failure.
func failureOf(err error, sent bool) failure {
	if f, ok := err.(failure); ok {
		return f
	}
	st := status.Convert(err)
	f := failure{code: st.Code(), message: st.Message(), sent: sent}
	for _, detail := range st.Details() {
		if d, ok := detail.(*kindredv1.ErrorDetail); ok {
			f.detail = d
		}
	}
	if f.code == codes.Unavailable && f.detail == nil {
		f.connectFailure = parseConnectFailure(f.message)
	}
	if f.code == codes.Internal && f.detail == nil && unsendableMetadata.MatchString(f.message) {
		f.code, f.sent = codes.InvalidArgument, false
		f.message = "the outgoing metadata of the context can't be sent: " + f.message
		f.detail = &kindredv1.ErrorDetail{Reason: kindredv1.ErrorReason_ERROR_REASON_INVALID_REQUEST, Field: "metadata", SafeToRetry: true}
	}
	if f.detail == nil && strings.Contains(f.message, "HTTP status code received from server: 413") {
		f.message = "a proxy rejected the request as too large (HTTP 413). nginx counts a whole pipeline or batch " +
			"against client_max_body_size, so set it to 0"
	}
	return f
}

// failureOfItem converts the status of a batch or pipeline item to a failure.
func failureOfItem(s *kindredv1.ItemStatus) failure {
	return failure{code: codes.Code(s.GetCode()), message: s.GetMessage(), detail: s.GetDetail(), sent: true}
}

// outcome returns the write outcome of this attempt alone.
func (f failure) outcome() Outcome {
	switch {
	case f.detail.GetWriteOutcome() != kindredv1.WriteOutcome_WRITE_OUTCOME_UNSPECIFIED:
		return Outcome(f.detail.GetWriteOutcome())
	case f.sent:
		// The outcome is unknown even for UNAVAILABLE, because gRPC also returns that code when a connection breaks.
		return OutcomeUnknown
	default:
		return OutcomeNotApplied
	}
}

// retryable reports whether a retry is safe and may succeed. ended is true if the caller has given up.
func (f failure) retryable(ended bool) bool {
	if ended {
		return false
	}
	if f.streamEnded || f.tokenExpired {
		return true
	}
	if f.detail != nil {
		reason := f.detail.GetReason()
		if _, known := kindredv1.ErrorReason_name[int32(reason)]; !known || Reason(reason) == ReasonUnspecified {
			// The reason is missing or unknown to this client, so fall back to the gRPC code.
			return f.detail.GetSafeToRetry() && f.code == codes.Unavailable
		}
		return f.detail.GetSafeToRetry() && Reason(reason).transient()
	}
	switch f.code {
	case codes.Unavailable, codes.Canceled, codes.Internal, codes.Unknown:
		// A node always attaches details to its errors. This error has none, so the connection broke or a proxy reset
		// the stream. Retrying is safe, because reads have no side effects and every write has a request ID.
		return true
	}
	return false
}

// overQuota reports whether a rate quota rejected the attempt.
func (f failure) overQuota() bool { return f.detail.GetRemedy() == "wait-for-quota" }

func (f failure) retryAfter() time.Duration {
	if f.detail.GetRetryAfter() == nil {
		return 0
	}
	return f.detail.GetRetryAfter().AsDuration()
}

func detailFromProto(d *kindredv1.ErrorDetail) *ErrorDetail {
	if d == nil {
		return nil
	}
	detail := &ErrorDetail{
		Required:      int(d.GetRequired()),
		Alive:         int(d.GetAlive()),
		Answered:      int(d.GetAnswered()),
		TopologyEpoch: d.GetTopologyEpoch(),
		Context:       CausalContext{d.GetContext()},
		Field:         d.GetField(),
	}
	if d.GetRetryAfter() != nil {
		detail.RetryAfter = d.GetRetryAfter().AsDuration()
	}
	for _, f := range d.GetFailures() {
		detail.Failures = append(detail.Failures, ReplicaFailure{NodeID: f.GetNodeId(), Reason: Reason(f.GetReason())})
	}
	return detail
}

// notStarted returns the error for an operation that was abandoned before its first attempt.
func notStarted(op operation, code codes.Code, cause error) *Error {
	e := &Error{Op: op.name, Code: code, Message: cause.Error(), SafeToRetry: true, RequestID: op.requestID, cause: cause}
	if op.write {
		e.Outcome = OutcomeNotApplied
	}
	return e.afterEarlierCall(op.resent)
}

// afterEarlierCall makes the outcome of a resent write unknown, unless the failure is final for every attempt.
func (e *Error) afterEarlierCall(resent bool) *Error {
	if resent && e.Outcome == OutcomeNotApplied && !e.isFinal() {
		e.Outcome = OutcomeUnknown
	}
	return e
}

// isFinal reports whether a rejection also covers earlier calls with the same request ID. If a node can't rule out an
// earlier call, it reports these rejections with an unknown outcome.
func (e *Error) isFinal() bool {
	switch {
	case e.Code == codes.InvalidArgument:
		return true
	case e.Detail == nil:
		return false
	case e.Code == codes.NotFound, e.Code == codes.Unimplemented, e.Code == codes.FailedPrecondition:
		return true
	default:
		// Without a field, ReasonTooLarge means that the bucket has reached its storage quota.
		return e.Reason == ReasonTooLarge && e.Detail.Field != ""
	}
}

// tooLarge returns the error for an operation that does not fit in a message.
func tooLarge(op operation, field string, bytes, limit int) *Error {
	e := invalidArgument(op, field, fmt.Sprintf("the operation is %d bytes, but the limit is %d", bytes, limit))
	e.Reason = ReasonTooLarge
	return e
}

// invalidArgument returns the error for an operation that fails client-side validation.
func invalidArgument(op operation, field, message string) *Error {
	return rejection(op, codes.InvalidArgument, ReasonInvalidRequest, field+": "+message, &ErrorDetail{Field: field})
}

// rejection builds the error for an operation that the client rejects locally, in the same form as a server error.
func rejection(op operation, code codes.Code, reason Reason, message string, detail *ErrorDetail) *Error {
	e := notStarted(op, code, errors.New(message))
	e.Reason, e.Detail, e.cause = reason, detail, nil
	return e
}

// codeOf returns the gRPC code for a context error.
func codeOf(err error) codes.Code {
	if errors.Is(err, context.DeadlineExceeded) {
		return codes.DeadlineExceeded
	}
	return codes.Canceled
}

func enumName(prefix string, value fmt.Stringer) string {
	return strings.TrimPrefix(value.String(), prefix)
}
