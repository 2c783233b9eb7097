package kindred

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	kindredv1 "github.com/kindred-db/kindred/clients/go/gen/kindred/v1"
)

// A Change is the action that a [Client.Update] callback returns: [Store], [Remove] or [Keep].
type Change struct {
	kind  changeKind
	value Value
}

type changeKind int

const (
	keep changeKind = iota
	store
	remove
)

// Store returns a Change that writes value.
func Store(value Value) Change { return Change{kind: store, value: value} }

// Remove returns a Change that deletes the key.
func Remove() Change { return Change{kind: remove} }

// Keep returns a Change that writes nothing and leaves any siblings in place.
func Keep() Change { return Change{} }

// An UpdateResult is the result of [Client.Update].
type UpdateResult struct {
	// Value is the key's resulting value, or nil if the key is absent.
	Value *Value
	// Context covers Value.
	Context CausalContext
	// VersionsHeld is the number of versions that the key held when Update returned. It is greater than 1 if there is
	// no [Resolver], if another update is merging the siblings, or if Update ran out of time before merging them.
	VersionsHeld int
}

// An UpdateOption configures one update.
type UpdateOption interface {
	applyToUpdate(*update)
}

// ResolvedBy overrides the resolver that [WithResolver] set for the bucket.
func ResolvedBy(resolver Resolver) UpdateOption {
	return updateOption(func(u *update) { u.resolver = resolver })
}

// ReadingWith sets the options for an update's reads, which use [Quorum] by default, or [LocalQuorum] if the client
// or the bucket defaults to a local level. An update must see every version
// in full, regardless of the client's [WithReadOptions]. It therefore rejects [WithoutData], and [WithConflictMode]
// with any mode other than [ReturnAll].
func ReadingWith(opts ...ReadOption) UpdateOption {
	return updateOption(func(u *update) { u.readOptions = append(u.readOptions, opts...) })
}

// WritingWith sets the options for an update's writes. Do not pass [WithRequestID], because all of the writes would
// share one ID.
func WritingWith(opts ...WriteOption) UpdateOption {
	return updateOption(func(u *update) { u.writeOptions = append(u.writeOptions, opts...) })
}

// Expiring sets the expiry of the value that an update stores. Pass [WithTTL], [WithExpireTime] or [WithKeptExpiry].
// Without this option, an update restarts the bucket's default TTL. If the bucket has none, the key keeps its expiry.
func Expiring(expiry PutOption) UpdateOption {
	return updateOption(func(u *update) { u.expiry = expiry })
}

type updateOption func(*update)

func (f updateOption) applyToUpdate(u *update) { f(u) }

// Update performs a read-modify-write that never loses concurrent writes. It reads a key, calls the change function
// with the value (nil if absent), and writes the result with the read's causal context.
//
// The bucket's [Resolver] merges any siblings before the change function is called. If the write races with another
// write, the resolver also merges the resulting siblings. Without a resolver, Update returns a [*ConflictError] if it
// reads siblings, and does not merge siblings that its own write creates.
//
// Any number of clients can update a key concurrently. Update retries until the deadline of ctx or, if there is none,
// until the client's timeout (see [WithTimeout]). That timeout also limits each read and write. If time runs out after
// the new value was written, Update succeeds and the next update merges the remaining siblings.
//
// The change function may be called more than once, but only if the previous write was definitely not applied, or
// if the key has expired since the read. If the function returns an error, Update stops and returns that error.
func (c *Client) Update(
	ctx context.Context, bucket, key string, change func(current *Value) (Change, error), opts ...UpdateOption,
) (*UpdateResult, error) {
	return c.newUpdate(Key{bucket, key}, change, opts).run(ctx)
}

// An update is the state of one call to [Client.Update].
type update struct {
	client *Client
	key    Key
	change func(*Value) (Change, error)

	resolver     Resolver
	readOptions  []ReadOption
	writeOptions []WriteOption
	expiry       PutOption

	// left is the number of write attempts that the update may still make.
	left int
	// deadline is the time after which no new read-modify-write cycle may start.
	deadline time.Time
	// races is the number of times that the update has raced with another writer. cycleStart is when the last
	// read-modify-write cycle started.
	races      int
	cycleStart time.Time
	// versions and context come from the last read. After a successful write, versions is nil and context is the
	// write's context.
	versions []Version
	context  CausalContext
	// linearizable is true if a read has shown that the bucket is linearizable.
	linearizable bool
}

func (c *Client) newUpdate(key Key, change func(*Value) (Change, error), opts []UpdateOption) *update {
	u := &update{
		client:   c,
		key:      key,
		change:   change,
		resolver: c.options.resolvers[key.bucketName()],
		left:     c.options.updateAttempts,
	}
	for _, opt := range opts {
		opt.applyToUpdate(u)
	}
	return u
}

func (u *update) run(ctx context.Context) (*UpdateResult, error) {
	if err := u.validate(); err != nil {
		return nil, err
	}
	var inFunction atomic.Bool
	leave := u.client.updates.enter(ctx, u.key, u.client.options.timeout, &inFunction)
	defer leave()
	var ok bool
	if u.deadline, ok = ctx.Deadline(); !ok {
		u.deadline = time.Now().Add(u.client.options.timeout)
	}
	for expiries := 0; ; {
		if expiries == expiriesMax {
			return nil, u.conflict(false, fmt.Errorf("the key expired during the update %d times", expiries))
		}
		current, err := u.read(ctx)
		if err != nil {
			return nil, err
		}
		inFunction.Store(true)
		change, err := u.change(current)
		inFunction.Store(false)
		if err != nil {
			return nil, fmt.Errorf("kindred: update of %q: %w", u.key.Key, err)
		}
		if change.kind == keep {
			return &UpdateResult{Value: current, Context: u.context, VersionsHeld: len(u.versions)}, nil
		}
		// A time that had passed before the read only shows that the client's clock is ahead.
		kept := u.keptExpiry(change)
		if u.cycleStart.Before(kept) && !time.Now().Before(kept) {
			expiries++
			continue
		}
		u.left--
		result, err := u.write(ctx, change)
		if err == nil && !kept.IsZero() && !time.Now().Before(kept) {
			state, err := u.get(ctx, append(slices.Clip(u.readOptions), WithMinContext(result.Context), readAllVersions))
			if err != nil {
				return nil, afterWrite("update", status.Code(err), fmt.Errorf("the new value may have expired: %w", err))
			}
			if _, absent := state.(*Absent); absent {
				expiries++
				u.left++
				continue
			}
		}
		if err == nil {
			return u.mergeSiblings(ctx, change, result)
		}
		if !lostRace(err) {
			return nil, err
		}
		if u.left == 0 {
			return nil, u.conflict(false, lostRaces{u.races + 1, err, nil})
		}
		if !u.pause(ctx) {
			return nil, u.conflict(false, lostRaces{u.races, err, cmp.Or(ctx.Err(), context.DeadlineExceeded)})
		}
	}
}

// expiriesMax limits how often an update starts over because the key has expired. It then starts without an expiration
// time, so only other writers can cause a repeat.
const expiriesMax = 3

// keptExpiry returns the expiration time that a change would keep, or the zero time. A linearizable bucket needs no such
// check, because it rejects the write of an expired key.
func (u *update) keptExpiry(change Change) time.Time {
	inherited, _ := u.expiryOfWrite().(inheritedExpiry)
	if kept, ok := inherited.fallback.(expireTimeOption); ok && change.kind == store {
		return time.Time(kept)
	}
	return time.Time{}
}

// lostRaces explains why an update gave up. It omits the text of the last rejection, whose advice is meant for a put.
type lostRaces struct {
	count       int
	last, ended error
}

func (e lostRaces) Error() string {
	text := fmt.Sprintf("other clients wrote the key first %d times", e.count)
	if e.ended != nil {
		text += ": " + e.ended.Error()
	}
	return text
}

func (e lostRaces) Unwrap() error { return errors.Join(e.last, e.ended) }

// pause sleeps for a random time that grows with each race, so that writers don't collide again. It returns false if
// there is no time left.
func (u *update) pause(ctx context.Context) bool {
	u.races++
	delay := raceBackoff(u.races, time.Since(u.cycleStart))
	return delay < time.Until(u.deadline) && sleep(ctx, delay)
}

// validate rejects read options that omit data or siblings. With such options, the update would overwrite values that
// it has not seen.
func (u *update) validate() error {
	o := new(kindredv1.ReadOptions)
	for _, opt := range u.readOptions {
		opt.applyToRead(o)
	}
	op := operation{name: "update", write: true, key: u.key}
	switch {
	case o.GetOnConflict() != kindredv1.ConflictMode_CONFLICT_MODE_UNSPECIFIED && ConflictMode(o.GetOnConflict()) != ReturnAll:
		return invalidArgument(op, "options.on_conflict", "an update must read all versions")
	case o.GetOmitData():
		return invalidArgument(op, "options.omit_data", "an update must read the data")
	}
	return nil
}

// readAllVersions makes a read return all versions and their data. It is applied after the other options, so it
// overrides the client's defaults.
var readAllVersions = readOption(func(o *kindredv1.ReadOptions) {
	o.OnConflict = kindredv1.ConflictMode_CONFLICT_MODE_RETURN_ALL
	o.OmitData = false
})

// mergeSiblings merges the siblings that remain after our write raced with other writes.
//
// If another writer has already seen our write, we stop and leave the merge to that writer. This ensures that racing
// updates don't keep merging forever, and that the last one to finish leaves a single version.
func (u *update) mergeSiblings(ctx context.Context, written Change, result *WriteResult) (*UpdateResult, error) {
	updated := &UpdateResult{Context: result.Context, VersionsHeld: result.VersionsHeld}
	if written.kind == store {
		updated.Value = &written.value
	}
	dot := result.Dot
	for updated.VersionsHeld > 1 && u.resolver != nil {
		// Wait for a random time first, so that one of the racing updates can merge the siblings before the others try.
		if !u.pause(ctx) {
			if errors.Is(ctx.Err(), context.Canceled) {
				return nil, u.conflict(true, ctx.Err())
			}
			return updated, nil
		}
		merged, err := u.read(ctx, WithMinContext(updated.Context))
		if timedOut(err) {
			return updated, nil
		}
		if err != nil {
			return nil, u.conflict(true, err)
		}
		updated = &UpdateResult{Value: merged, Context: u.context, VersionsHeld: len(u.versions)}
		if len(u.versions) <= 1 || slices.ContainsFunc(u.versions, func(v Version) bool { return v.Clock.Covers(dot) }) {
			return updated, nil
		}
		if u.left == 0 {
			return nil, u.conflict(true, nil)
		}
		u.left--
		// The merged value inherits the latest expiry of the siblings.
		u.expiry = WithKeptExpiry()
		resolved := Remove()
		if merged != nil {
			resolved = Store(*merged)
		}
		next, err := u.write(ctx, resolved)
		switch {
		case err == nil:
			dot = next.Dot
			updated = &UpdateResult{Value: merged, Context: next.Context, VersionsHeld: next.VersionsHeld}
		case timedOut(err):
			return updated, nil
		case !lostRace(err):
			return nil, u.conflict(true, err)
		}
	}
	return updated, nil
}

// timedOut reports whether a read or write exceeded its deadline.
func timedOut(err error) bool {
	var e *Error
	return errors.As(err, &e) && e.Code == codes.DeadlineExceeded
}

// read returns the key's merged value, or nil if it is absent. It saves the versions and context in u.
func (u *update) read(ctx context.Context, more ...ReadOption) (*Value, error) {
	u.cycleStart = time.Now()
	opts := append(u.readOptions[:len(u.readOptions):len(u.readOptions)], more...)
	opts = append(opts, readAllVersions)
	result, err := u.get(ctx, opts)
	if err != nil {
		return nil, err
	}
	u.context = result.CausalContext()
	switch r := result.(type) {
	case *Found:
		u.versions, u.linearizable = []Version{r.Version}, r.Revision != 0
		return &r.Value, nil
	case *Conflict:
		u.versions = r.Versions
		if u.resolver == nil {
			return nil, u.conflict(false, nil)
		}
		merged, err := u.resolver(r.Versions)
		if err != nil {
			return nil, u.conflict(false, fmt.Errorf("resolver: %w", err))
		}
		return merged, nil
	case *Absent:
		u.linearizable = r.Report.Achieved == Linearizable
	}
	u.versions = nil
	return nil, nil
}

// write applies a Change to the key. If the write succeeds, it discards the versions from the last read, which are
// stale.
func (u *update) write(ctx context.Context, change Change) (*WriteResult, error) {
	result, err := u.send(ctx, change)
	if err == nil {
		u.versions, u.context = nil, result.Context
	}
	// A linearizable key's leader replays a write that was applied, so a conflict also rules out the attempts that got
	// no response.
	if e, ok := errors.AsType[*Error](err); ok && u.linearizable && e.Reason == ReasonConflict {
		e.Outcome = OutcomeNotApplied
	}
	return result, err
}

func (u *update) send(ctx context.Context, change Change) (*WriteResult, error) {
	if change.kind == remove {
		opts := []DeleteOption{WithCausalContext(u.context)}
		for _, opt := range u.writeOptions {
			opts = append(opts, opt)
		}
		return u.client.delete(ctx, u.key, opts)
	}
	opts := []PutOption{WithCausalContext(u.context)}
	for _, opt := range u.writeOptions {
		opts = append(opts, opt)
	}
	return u.client.put(ctx, u.key, change.value, append(opts, u.expiryOfWrite()))
}

// expiryOfWrite returns the expiry option for the next put.
//
// Unless the caller has chosen an expiry, it asks the server to keep the key's current one. The latest time that the
// update read applies if the value is gone by then, and a new key gets the bucket's default. A linearizable key needs
// no such fallback, because its put fails if the value is gone.
func (u *update) expiryOfWrite() PutOption {
	if _, kept := u.expiry.(keepExpiryOption); !kept && u.expiry != nil {
		return u.expiry
	}
	inherited := inheritedExpiry{prefersDefaultTTL: u.expiry == nil}
	var latest time.Time
	for _, version := range u.versions {
		switch {
		case version.Deleted:
		case version.ExpireTime.IsZero() || u.linearizable:
			inherited.fallback = WithKeptExpiry()
			return inherited
		case version.ExpireTime.After(latest):
			latest = version.ExpireTime
			inherited.fallback = WithExpireTime(latest)
		}
	}
	return inherited
}

// conflict returns the error for an update that gives up. If cause is itself a ConflictError, it is flattened rather
// than nested.
func (u *update) conflict(applied bool, cause error) error {
	var found *ConflictError
	if errors.As(cause, &found) {
		cause = found.cause
	}
	return &ConflictError{Key: u.key, Versions: u.versions, Context: u.context, Applied: applied, cause: cause}
}

// lostRace reports whether a write was definitely not applied because of a concurrent write.
func lostRace(err error) bool {
	var e *Error
	if !errors.As(err, &e) || e.Outcome != OutcomeNotApplied {
		return false
	}
	switch e.Reason {
	case ReasonTooManySiblings, ReasonConflict, ReasonKeyExists, ReasonContextNotReached:
		return true
	}
	return false
}
