package kindred

import (
	"fmt"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	kindredv1 "github.com/kindred-db/kindred/clients/go/gen/kindred/v1"
)

// A ReadOption configures one read. A setting that the read doesn't specify falls back to the client's
// [WithReadOptions], and then to the bucket's default.
type ReadOption interface {
	ScanOption
	applyToRead(*kindredv1.ReadOptions)
}

// A PutOption configures one put.
type PutOption interface {
	applyToPut(*kindredv1.PutRequest)
}

// A DeleteOption configures one delete.
type DeleteOption interface {
	applyToDelete(*kindredv1.DeleteRequest)
}

// A TouchOption configures one touch.
type TouchOption interface {
	applyToTouch(*kindredv1.TouchRequest)
}

// A WriteOption configures any write, so it is also a [PutOption], [DeleteOption], [TouchOption] and [DataTypeOption].
// A setting that the write doesn't specify falls back to the client's [WithWriteOptions], and then to the bucket's
// default.
type WriteOption interface {
	PutOption
	DeleteOption
	TouchOption
	DataTypeOption
	applyToWrite(*kindredv1.WriteOptions)
}

// A ReadWriteOption applies to both reads and writes.
type ReadWriteOption interface {
	ReadOption
	WriteOption
}

// A MutationOption applies to puts and deletes.
type MutationOption interface {
	PutOption
	DeleteOption
}

// A CausalOption applies to puts, deletes and touches.
type CausalOption interface {
	PutOption
	DeleteOption
	TouchOption
}

// An ExpiryOption sets when a value expires.
type ExpiryOption interface {
	PutOption
	TouchOption
}

// WithConsistency sets the consistency level, which determines how many replicas must respond.
func WithConsistency(level Consistency) ReadWriteOption {
	return readWriteOption{
		readOption: func(o *kindredv1.ReadOptions) {
			o.Strength = &kindredv1.ReadOptions_Consistency{Consistency: kindredv1.ConsistencyLevel(level)}
		},
		writeOption: func(o *kindredv1.WriteOptions) {
			o.Strength = &kindredv1.WriteOptions_Consistency{Consistency: kindredv1.ConsistencyLevel(level)}
		},
	}
}

// WithReplicas sets the number of replicas that must respond, from 1 to N.
func WithReplicas(n int) ReadWriteOption {
	return readWriteOption{
		readOption: func(o *kindredv1.ReadOptions) {
			o.Strength = &kindredv1.ReadOptions_Replicas{Replicas: uint32(n)}
		},
		writeOption: func(o *kindredv1.WriteOptions) {
			o.Strength = &kindredv1.WriteOptions_Replicas{Replicas: uint32(n)}
		},
	}
}

// WithMinContext requires a read to reflect at least the versions that c covers. If that isn't possible, the read fails
// with [ErrContextNotReached]. To read your own write at any consistency level, pass that write's context. A [Session]
// does this automatically.
func WithMinContext(c CausalContext) ReadOption {
	return readOption(func(o *kindredv1.ReadOptions) { o.MinContext = c.token })
}

// WithConflictMode sets how a read handles concurrent versions. The default is [ReturnAll].
func WithConflictMode(mode ConflictMode) ReadOption {
	return readOption(func(o *kindredv1.ReadOptions) { o.OnConflict = kindredv1.ConflictMode(mode) })
}

// WithoutData omits [Value.Data] from the result. The versions, context and report are still returned.
func WithoutData() ReadWatchOption {
	return withoutData{func(o *kindredv1.ReadOptions) { o.OmitData = true }}
}

// WithFallback lists weaker consistency levels to accept, in order, if the requested level cannot be met in time.
// [ReadReport.Achieved] reports the level that was met.
func WithFallback(levels ...Consistency) ReadOption {
	return readOption(func(o *kindredv1.ReadOptions) {
		o.Fallback = make([]kindredv1.ConsistencyLevel, len(levels))
		for i, level := range levels {
			o.Fallback[i] = kindredv1.ConsistencyLevel(level)
		}
	})
}

// WithHandoff sets whether fallback nodes count toward the consistency level.
func WithHandoff(handoff Handoff) WriteOption {
	return writeOption(func(o *kindredv1.WriteOptions) { o.Handoff = kindredv1.Handoff(handoff) })
}

// WithDurability sets whether replicas must fsync the write before it is considered successful.
func WithDurability(durability Durability) WriteOption {
	return writeOption(func(o *kindredv1.WriteOptions) { o.Durability = kindredv1.Durability(durability) })
}

// WithRequestID sets the write's request ID, so that any process can later retry the write or look it up with
// [Client.WriteOutcome]. By default, each write gets a random ID for the client's own retries.
//
// An earlier call may have used the ID, so a failure has [OutcomeUnknown] unless it is final for every attempt, as an
// invalid argument is.
func WithRequestID(id RequestID) WriteOption {
	return writeOption(func(o *kindredv1.WriteOptions) {
		// The caller may have sent this ID before, so always mark the write as a retry.
		o.RequestId, o.Retry = id[:], proto.Bool(true)
	})
}

// WithCausalContext makes a write supersede exactly the versions that c covers. A touch affects only those versions.
func WithCausalContext(c CausalContext) CausalOption {
	return causalOption{c}
}

// WithBlindWrite sets what a write without a causal context does to the existing versions.
func WithBlindWrite(mode BlindWrite) MutationOption {
	return blindOption(mode)
}

// WithTTL makes the value expire ttl after the write, according to the coordinator's clock.
// A TTL of 2 to 999 nanoseconds is rejected, because it looks like a number without a unit.
func WithTTL(ttl time.Duration) ExpiryOption {
	return ttlOption(ttl)
}

// WithExpireTime makes the value expire at t. If t is in the past, the key immediately reads as absent.
func WithExpireTime(t time.Time) ExpiryOption {
	return expireTimeOption(t)
}

// WithKeptExpiry keeps the expiry of the version that the put supersedes. If the put supersedes several versions, it
// keeps the expiry that is furthest in the future.
func WithKeptExpiry() PutOption {
	return keepExpiryOption{}
}

// WithoutExpiry makes a touch remove the expiry.
func WithoutExpiry() TouchOption {
	return neverOption{}
}

// WithCurrent makes [Client.CompareAndSet] and [Client.CompareAndDelete] return the key's current state if the
// condition is false.
func WithCurrent() MutationOption {
	return currentOption{}
}

// WithPrevious makes a put or delete return the state that it replaces, in [WriteResult.Previous]. In a linearizable
// bucket, exactly one of several concurrent deletes gets the value.
func WithPrevious() MutationOption {
	return previousOption{}
}

// WithPurge makes a delete also erase the key's history, for example because a secret was stored by mistake.
func WithPurge() DeleteOption {
	return purgeOption{}
}

// WithValue makes a touch return the key's state, in [TouchResult.Current].
func WithValue() TouchOption {
	return valueOption{}
}

type previousOption struct{}

func (previousOption) applyToPut(r *kindredv1.PutRequest)       { r.ReturnPrevious = new(true) }
func (previousOption) applyToDelete(r *kindredv1.DeleteRequest) { r.ReturnPrevious = new(true) }

type purgeOption struct{}

func (purgeOption) applyToDelete(r *kindredv1.DeleteRequest) { r.Purge = new(true) }

type valueOption struct{}

func (valueOption) applyToTouch(r *kindredv1.TouchRequest) { r.ReturnValue = new(true) }

type readOption func(*kindredv1.ReadOptions)

func (f readOption) applyToRead(o *kindredv1.ReadOptions) { f(o) }

type writeOption func(*kindredv1.WriteOptions)

func (f writeOption) applyToWrite(o *kindredv1.WriteOptions)   { f(o) }
func (f writeOption) applyToPut(r *kindredv1.PutRequest)       { f(r.Options) }
func (f writeOption) applyToDelete(r *kindredv1.DeleteRequest) { f(r.Options) }
func (f writeOption) applyToTouch(r *kindredv1.TouchRequest)   { f(r.Options) }
func (f writeOption) applyToDataType(to *field)                { to.write = append(to.write, f) }

type readWriteOption struct {
	readOption
	writeOption
}

type causalOption struct{ context CausalContext }

func (o causalOption) applyToPut(r *kindredv1.PutRequest) {
	r.Causality = &kindredv1.PutRequest_Context{Context: o.context.token}
}

func (o causalOption) applyToDelete(r *kindredv1.DeleteRequest) {
	r.Causality = &kindredv1.DeleteRequest_Context{Context: o.context.token}
}

func (o causalOption) applyToTouch(r *kindredv1.TouchRequest) { r.Context = o.context.token }

type blindOption BlindWrite

func (o blindOption) applyToPut(r *kindredv1.PutRequest) {
	r.Causality = &kindredv1.PutRequest_Blind{Blind: kindredv1.BlindWrite(o)}
}

func (o blindOption) applyToDelete(r *kindredv1.DeleteRequest) {
	r.Causality = &kindredv1.DeleteRequest_Blind{Blind: kindredv1.BlindWrite(o)}
}

type currentOption struct{}

func (currentOption) applyToPut(r *kindredv1.PutRequest)       { r.ReturnCurrent = proto.Bool(true) }
func (currentOption) applyToDelete(r *kindredv1.DeleteRequest) { r.ReturnCurrent = proto.Bool(true) }

type ttlOption time.Duration

func (o ttlOption) applyToPut(r *kindredv1.PutRequest) {
	r.Expiry = &kindredv1.PutRequest_Ttl{Ttl: durationpb.New(time.Duration(o))}
}

func (o ttlOption) applyToTouch(r *kindredv1.TouchRequest) {
	r.Expiry = &kindredv1.TouchRequest_Ttl{Ttl: durationpb.New(time.Duration(o))}
}

type expireTimeOption time.Time

func (o expireTimeOption) applyToPut(r *kindredv1.PutRequest) {
	r.Expiry = &kindredv1.PutRequest_ExpireTime{ExpireTime: timestamppb.New(time.Time(o))}
}

func (o expireTimeOption) applyToTouch(r *kindredv1.TouchRequest) {
	r.Expiry = &kindredv1.TouchRequest_ExpireTime{ExpireTime: timestamppb.New(time.Time(o))}
}

type keepExpiryOption struct{}

func (keepExpiryOption) applyToPut(r *kindredv1.PutRequest) {
	r.Expiry = &kindredv1.PutRequest_KeepExpiry{KeepExpiry: true}
}

// inheritedExpiry keeps the expiration time that the key has when the put arrives.
type inheritedExpiry struct {
	fallback          PutOption // Nil for a new key.
	prefersDefaultTTL bool
}

func (o inheritedExpiry) applyToPut(r *kindredv1.PutRequest) {
	if o.fallback != nil {
		o.fallback.applyToPut(r)
	}
	if o.prefersDefaultTTL {
		r.PrefersDefaultTtl = new(true)
	}
	r.InheritsExpiry = new(true)
}

type neverOption struct{}

func (neverOption) applyToTouch(r *kindredv1.TouchRequest) {
	r.Expiry = &kindredv1.TouchRequest_Never{Never: true}
}

// invalidTTL rejects a request whose TTL is so short that the caller must have left out the unit, as in WithTTL(60).
// The range is narrow because time.Until can return any duration, and tests use time.Nanosecond to expire a key at once.
func (op *operation) invalidTTL(request any) error {
	if write, ok := request.(interface{ GetTtl() *durationpb.Duration }); ok {
		if ttl := write.GetTtl().AsDuration(); time.Nanosecond < ttl && ttl < time.Microsecond {
			return invalidArgument(*op, "ttl", fmt.Sprintf("%v is less than a microsecond; add a unit, as in %d*time.Second", ttl, int64(ttl)))
		}
	}
	return nil
}
