package kindred

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"

	kindredv1 "github.com/kindred-db/kindred/clients/go/gen/kindred/v1"
)

const (
	defaultLockTTL = 10 * time.Second
	// lockCleanupWait is how long a failed acquisition waits for its cleanup, in case the program closes the client next.
	lockCleanupWait = 250 * time.Millisecond
)

// ErrLockLost is the error that [context.Cause] returns for a [Lock.Context] if the lock was lost rather than released.
var ErrLockLost = errors.New("kindred: the lock was lost")

// A Lock is a distributed lock that is held until it is released or lost. It is stored as a key with a TTL. The holder
// keeps renewing the TTL, so the key expires if the holder crashes.
//
// Safety does not depend on synchronized clocks. The holder measures the TTL from the time it sent its last successful
// renewal. The servers measure the TTL from the time that renewal arrived. The holder therefore considers the lock lost
// before the key expires.
type Lock struct {
	client *Client
	key    Key
	token  uint64
	ttl    time.Duration
	causal CausalContext

	// ctx is canceled when the lock is lost or released.
	ctx   context.Context
	end   context.CancelCauseFunc
	until atomic.Pointer[time.Time]

	attached attachedKeys
}

// A LockOption configures a [Lock].
type LockOption func(*lockOptions)

type lockOptions struct {
	ttl    time.Duration
	wait   time.Duration // Negative means no limit.
	holder string
	fixed  bool
}

// WithLockTTL sets how long the lock remains held after its holder stops renewing it. The default is 10 seconds.
func WithLockTTL(ttl time.Duration) LockOption {
	return func(o *lockOptions) { o.ttl = ttl }
}

// WithoutRenewal gives the lock a fixed lifetime. It is lost after its TTL, even while its holder is running.
func WithoutRenewal() LockOption {
	return func(o *lockOptions) { o.fixed = true }
}

// WithLockWait sets how long to wait for the lock. If another client still holds the lock after that time,
// [Client.Lock] fails with [ErrKeyExists]. A wait of 0 makes a single attempt. By default, only the context limits the
// wait. Node restarts don't interrupt the wait.
func WithLockWait(wait time.Duration) LockOption {
	return func(o *lockOptions) { o.wait = max(0, wait) }
}

// WithHolder sets a human-readable name for the lock's holder. The default is the hostname and process ID.
func WithHolder(name string) LockOption {
	return func(o *lockOptions) { o.holder = name }
}

// Lock acquires the named lock, waiting for it if necessary. The bucket must be linearizable. ctx limits only the wait,
// not how long the lock is held. Call [Lock.Release] when you are done. If Lock fails, there is nothing to release.
func (c *Client) Lock(ctx context.Context, bucket, name string, opts ...LockOption) (*Lock, error) {
	o := lockOptions{ttl: defaultLockTTL, wait: -1}
	for _, opt := range opts {
		opt(&o)
	}
	op := operation{name: "lock", write: true, key: Key{bucket, name}}
	if o.ttl <= 0 {
		return nil, invalidArgument(op, "ttl", "must be positive")
	}
	if o.holder == "" {
		host, _ := os.Hostname()
		o.holder = fmt.Sprint(host, " ", os.Getpid())
	}
	a := acquisition{client: c, key: op.key, options: o}
	if o.wait != 0 {
		a.waiterID = rand.Text()
	}
	waiting, stopWaiting := context.WithCancel(ctx)
	defer stopWaiting()
	c.followMembers(waiting, bucket)
	lock, err := a.wait(ctx, op)
	if err != nil {
		cleaning, done := context.WithTimeout(c.ctx, lockCleanupWait)
		go func() {
			defer done()
			a.abandon(context.WithoutCancel(ctx), op)
		}()
		<-cleaning.Done()
	}
	return lock, err
}

// abandon releases the lock if the failed acquisition may have taken it. If that fails too, the lock expires after its
// TTL, and the caller already has an error.
func (a *acquisition) abandon(ctx context.Context, op operation) {
	a.leave(ctx, op)
	if a.unresolved != nil {
		if taken, err := a.put(ctx); err == nil && taken.Applied {
			a.unconfirmed = &Lock{client: a.client, key: a.key, causal: taken.Context}
		}
	}
	if a.unconfirmed != nil {
		_ = a.unconfirmed.delete(ctx)
	}
}

// wait tries to acquire the lock until the wait ends.
func (a *acquisition) wait(ctx context.Context, op operation) (*Lock, error) {
	c, o, start := a.client, a.options, time.Now()
	for tries := 1; ; tries++ {
		if o.wait >= 0 && time.Since(start) >= o.wait {
			a.leave(ctx, op)
		}
		lock, taken, err := a.try(ctx)
		if lock != nil {
			return lock, nil
		}
		if err != nil && (ctx.Err() != nil || c.closedError() != nil || !worthWaiting(err, tries == 1)) {
			return nil, err
		}
		if o.wait >= 0 && time.Since(start) >= o.wait {
			if err == nil {
				return nil, heldByOther(op, taken, tries)
			}
			if a.unresolved != nil {
				return nil, a.unresolved
			}
			return nil, err
		}
		if err == nil && a.waitForTurn(ctx, op, start) {
			continue
		}
		delay := backoff(tries)
		if o.wait >= 0 {
			delay = min(delay, o.wait-time.Since(start))
		}
		if !sleep(ctx, delay) {
			return nil, notStarted(op, codeOf(ctx.Err()), ctx.Err())
		}
	}
}

// waitForTurn waits in the lock's queue. It returns false if the wait is over or the call fails, as it does on a server
// without queues. The next put reports any problem that lasts.
func (a *acquisition) waitForTurn(ctx context.Context, op operation, start time.Time) bool {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	if a.options.wait >= 0 {
		timer := time.AfterFunc(a.options.wait-time.Since(start), cancel)
		defer timer.Stop()
	}
	return a.callQueue(ctx, op, &kindredv1.WaitForLockRequest{Key: a.key.proto(), WaiterId: a.waiterID})
}

// leave gives up the place in the queue. Canceling the stream isn't enough, because a waiter has none during a put or
// once its turn has come. If the call fails, the place times out.
func (a *acquisition) leave(ctx context.Context, op operation) {
	if a.waiterID == "" {
		return
	}
	request := &kindredv1.WaitForLockRequest{Key: a.key.proto(), WaiterId: a.waiterID, Leave: true}
	a.waiterID = ""
	go func() {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), lockCleanupWait)
		defer cancel()
		a.callQueue(ctx, op, request)
	}()
}

func (a *acquisition) callQueue(ctx context.Context, op operation, request *kindredv1.WaitForLockRequest) bool {
	open := func(
		ctx context.Context, conn grpc.ClientConnInterface,
	) (grpc.ServerStreamingClient[kindredv1.WaitForLockResponse], error) {
		return kindredv1.NewKeyValueServiceClient(conn).WaitForLock(ctx, request)
	}
	// A node sends a heartbeat every 5 seconds.
	kind := streamKind{silenceMax: 15 * time.Second}
	return follow(ctx, a.client, op, kind, open, func(m *kindredv1.WaitForLockResponse) bool { return !m.GetReady() }) == nil
}

type waiterOption string

func (o waiterOption) applyToPut(r *kindredv1.PutRequest) { r.WaiterId = (*string)(&o) }

// worthWaiting reports whether err may be temporary, for example because a node is restarting or overloaded, or the
// leader is changing.
func worthWaiting(err error, firstTry bool) bool {
	var e *Error
	if !errors.As(err, &e) {
		return false
	}
	unavailable := e.Code == codes.Unavailable || e.Code == codes.DeadlineExceeded
	switch {
	case e.Detail != nil:
		return unavailable || e.Code == codes.Aborted || e.Reason.transient()
	case firstTry:
		// If the first attempt can't reach any node, the address or the TLS settings are probably wrong, so waiting
		// won't help.
		return unavailable && e.Outcome == OutcomeUnknown
	default:
		return unavailable || e.Code == codes.Canceled || e.Code == codes.Internal || e.Code == codes.Unknown
	}
}

// An acquisition is the state of one call to [Client.Lock].
type acquisition struct {
	client  *Client
	key     Key
	options lockOptions
	// waiterID identifies the place in the lock's queue. It is empty in a last attempt.
	waiterID string
	// unresolved is the error from an earlier put whose outcome is unknown. Retrying with the same request ID reveals
	// whether that put acquired the lock.
	unresolved *Error
	// unconfirmed is a lock whose put was applied, but whose first renewal failed.
	unconfirmed *Lock
}

// put writes the lock's key if it is absent. Its errors describe the call to [Client.Lock].
func (a *acquisition) put(ctx context.Context) (*CompareResult, error) {
	opts := []PutOption{WithTTL(a.options.ttl), WithCurrent(), waiterOption(a.waiterID)}
	if a.unresolved != nil {
		opts = append(opts, WithRequestID(a.unresolved.RequestID))
	}
	taken, err := a.client.PutIfAbsent(ctx, a.key.Bucket, a.key.Key, Value{Data: []byte(a.options.holder)}, opts...)
	if e, ok := errors.AsType[*Error](err); ok {
		if e.Op = "lock"; e.Detail != nil && e.Detail.Field == "condition" {
			e.Message = fmt.Sprintf("a lock requires a linearizable bucket, but %q is not linearizable; "+
				"create one with EnsureBucket and PolicyLinearizable", a.key.bucketName())
		}
	}
	return taken, err
}

// try makes one attempt to acquire the lock. It returns either the lock or a result that identifies the holder.
func (a *acquisition) try(ctx context.Context) (*Lock, *CompareResult, error) {
	c, key, o := a.client, a.key, a.options
	// Time out the put after one TTL. If the response took any longer, the lock might already have expired.
	ctx, cancel := context.WithTimeout(ctx, o.ttl)
	defer cancel()
	sent := time.Now()
	taken, err := a.put(ctx)
	if errors.Is(err, ErrRequestForgotten) {
		a.unresolved = nil
	} else if errors.Is(err, ErrOutcomeUnknown) {
		errors.As(err, &a.unresolved)
	}
	if err != nil {
		return nil, nil, err
	}
	l := &Lock{client: c, key: key, token: taken.Revision, ttl: o.ttl, causal: taken.Context}
	l.heldSince(sent)
	held := taken.Applied
	if held && (taken.Report.Replayed || a.unresolved != nil) {
		// If the lock was acquired by an earlier attempt, its lease may have expired since then. Renew it to check.
		if held, err = l.touch(ctx); err != nil {
			a.unconfirmed = l
			return nil, nil, err
		}
	}
	a.unresolved = nil
	if !held {
		return nil, taken, nil
	}
	l.ctx, l.end = context.WithCancelCause(c.ctx)
	c.followMembers(l.ctx, key.Bucket)
	if o.fixed {
		go l.expire()
	} else {
		c.endpoints.connectForRenewals()
		// A slow renewal may still succeed, so it isn't canceled. If it takes too long, a second one starts alongside it.
		go l.keepAlive(l.ttl * 3 / 10)
		go l.keepAlive(l.ttl * 6 / 10)
	}
	return l, nil, nil
}

// Token returns the fencing token, which is greater than that of every previous holder. A paused process may not know
// that it has lost the lock, so send the token with every request to the protected resource. The resource should reject
// any token smaller than one it has seen.
func (l *Lock) Token() uint64 { return l.token }

// Held reports whether the lock is still guaranteed to be held.
func (l *Lock) Held() bool { return l.ctx.Err() == nil && time.Now().Before(*l.until.Load()) }

// Done returns a channel that is closed when the lock is lost or released.
func (l *Lock) Done() <-chan struct{} { return l.ctx.Done() }

// Context returns a child of ctx that is also canceled when the lock is lost or released. If the lock was lost,
// [context.Cause] returns [ErrLockLost]. Calling cancel frees the context's resources but does not release the lock.
func (l *Lock) Context(ctx context.Context) (child context.Context, cancel context.CancelFunc) {
	child, end := context.WithCancelCause(ctx)
	stop := context.AfterFunc(l.ctx, func() { end(context.Cause(l.ctx)) })
	return child, func() {
		stop()
		end(nil)
	}
}

// Release releases the lock. It is safe to call after the lock was lost. If it fails, the lock expires after its TTL
// (see [WithLockTTL]).
func (l *Lock) Release() error {
	l.end(nil)
	if err := l.delete(context.Background()); err != nil {
		return err
	}
	l.readAttached(context.Background())
	return nil
}

func (l *Lock) delete(ctx context.Context) error {
	opts := []DeleteOption{WithCausalContext(l.causal)}
	for _, opt := range linearizableOptions {
		opts = append(opts, opt)
	}
	_, err := l.client.delete(ctx, l.key, opts)
	if isSuperseded(err) {
		return nil
	}
	return err
}

// expire ends a lock that isn't renewed.
func (l *Lock) expire() {
	if sleep(l.ctx, time.Until(*l.until.Load())) {
		l.end(ErrLockLost)
	}
}

// keepAlive renews the lock whenever its last renewal reaches the given age, until the lock is released or lost.
func (l *Lock) keepAlive(age time.Duration) {
	for retryAt := time.Now(); l.ctx.Err() == nil; {
		until := *l.until.Load()
		left := time.Until(until)
		if left <= 0 {
			l.end(ErrLockLost)
			return
		}
		if pause := max(left-(l.ttl-age), time.Until(retryAt)); pause > 0 {
			_ = sleep(l.ctx, min(pause, left)) // The loop ends if the lock has.
			continue
		}
		ctx, cancel := context.WithDeadline(l.ctx, until)
		held, err := l.touch(ctx)
		cancel()
		if err == nil && !held {
			l.end(ErrLockLost)
		}
		retryAt = time.Now().Add(l.ttl * 3 / 100)
	}
}

// touch renews the lock and reports whether it is still held.
func (l *Lock) touch(ctx context.Context) (held bool, err error) {
	sent := time.Now()
	opts := []TouchOption{WithTTL(l.ttl), WithCausalContext(l.causal)}
	for _, opt := range linearizableOptions {
		opts = append(opts, opt)
	}
	touched, err := l.client.Touch(ctx, l.key.Bucket, l.key.Key, opts...)
	if isSuperseded(err) {
		return false, nil
	}
	if err != nil || !touched.Applied {
		return false, err
	}
	l.heldSince(sent)
	return true, nil
}

func (l *Lock) heldSince(sent time.Time) {
	until := sent.Add(l.ttl)
	// Renewals can overlap, so an older one may end last.
	for old := l.until.Load(); (old == nil || old.Before(until)) && !l.until.CompareAndSwap(old, &until); {
		old = l.until.Load()
	}
}

// isSuperseded reports whether a write with the lock's causal context failed because another client has written the
// key.
func isSuperseded(err error) bool {
	return errors.Is(err, ErrConflict) || errors.Is(err, ErrRequestForgotten)
}

func heldByOther(op operation, taken *CompareResult, tries int) error {
	message := fmt.Sprintf("the lock %q is held", op.key.Key)
	if found, ok := taken.Current.(*Found); ok {
		message += fmt.Sprintf(" by %s", found.Value.Data)
	}
	e := rejection(op, codes.FailedPrecondition, ReasonKeyExists, message, &ErrorDetail{Context: taken.Context})
	e.Attempts = tries
	return e
}
