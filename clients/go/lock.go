package kindred

import (
	"context"
	"errors"
	"fmt"
	"os"
	"sync/atomic"
	"time"

	"google.golang.org/grpc/codes"
)

const defaultLockTTL = 10 * time.Second

// ErrLockLost is why the context of a [Lock] ended, if it was not released.
var ErrLockLost = errors.New("kindred: the lock is lost")

// A Lock is held until it is released or lost. It is a key that its holder has put, and keeps alive; when the holder is
// gone, the key expires.
//
// No clock of another machine counts: the holder stops working so long after it sent the last touch that succeeded, and
// the key expires later than that, because the servers count from when that touch came.
type Lock struct {
	client *Client
	key    Key
	token  uint64
	ttl    time.Duration
	causal CausalContext

	// ctx ends with the lock.
	ctx   context.Context
	end   context.CancelCauseFunc
	until atomic.Pointer[time.Time]
}

// A LockOption configures a [Lock].
type LockOption func(*lockOptions)

type lockOptions struct {
	ttl    time.Duration
	wait   time.Duration // Less than zero: as long as it takes.
	holder string
}

// WithLockTTL sets after how long others get the lock of a holder that is gone. Default: 10 s.
func WithLockTTL(ttl time.Duration) LockOption {
	return func(o *lockOptions) { o.ttl = ttl }
}

// WithLockWait sets how long to wait for others, who may hold the lock for longer: [ErrKeyExists]. 0 tries once. Default: as
// long as the context allows. The wait continues through node restarts.
func WithLockWait(wait time.Duration) LockOption {
	return func(o *lockOptions) { o.wait = max(0, wait) }
}

// WithHolder tells people who holds the lock. Default: the name of the host and the id of the process.
func WithHolder(name string) LockOption {
	return func(o *lockOptions) { o.holder = name }
}

// Lock waits for a lock, a key of a linearizable bucket, and takes it. ctx bounds only the waiting. Release the lock when
// it is no longer needed.
func (c *Client) Lock(ctx context.Context, bucket, name string, opts ...LockOption) (*Lock, error) {
	o := lockOptions{ttl: defaultLockTTL, wait: -1}
	for _, opt := range opts {
		opt(&o)
	}
	op := operation{name: "lock", write: true, key: Key{bucket, name}}
	if o.ttl <= 0 {
		return nil, invalidArgument(op, "ttl", "must be more than zero")
	}
	if o.holder == "" {
		host, _ := os.Hostname()
		o.holder = fmt.Sprint(host, " ", os.Getpid())
	}
	begun := time.Now()
	a := acquisition{client: c, key: op.key, options: o}
	for tries := 1; ; tries++ {
		lock, taken, err := a.try(ctx)
		if lock != nil {
			return lock, nil
		}
		if err != nil && (ctx.Err() != nil || c.closedError() != nil || !worthWaiting(err, tries == 1)) {
			return nil, err
		}
		delay := backoff(tries)
		if o.wait >= 0 {
			left := o.wait - time.Since(begun)
			if left <= 0 {
				if err == nil {
					return nil, heldByOther(op, taken, tries)
				}
				if a.unresolved != nil {
					return nil, a.unresolved
				}
				return nil, err
			}
			delay = min(delay, left)
		}
		if !sleep(ctx, delay) {
			return nil, notBegun(op, codeOf(ctx.Err()), ctx.Err())
		}
	}
}

// worthWaiting reports whether a node restart, a leader change or an overload can cause err.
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
		// If the first try reaches no node, the address or the TLS settings are probably wrong.
		return unavailable && e.Outcome == OutcomeUnknown
	default:
		return unavailable || e.Code == codes.Canceled || e.Code == codes.Internal || e.Code == codes.Unknown
	}
}

// An acquisition is the state of one call of [Client.Lock].
type acquisition struct {
	client  *Client
	key     Key
	options lockOptions
	// unresolved is the failure of a put that may have acquired the lock. Retrying with its request ID finds out.
	unresolved *Error
}

// try returns the lock, or who holds it.
func (a *acquisition) try(ctx context.Context) (*Lock, *CompareResult, error) {
	c, key, o := a.client, a.key, a.options
	// An answer that comes when the lock has expired is of no use.
	ctx, cancel := context.WithTimeout(ctx, o.ttl)
	defer cancel()
	opts := []PutOption{WithTTL(o.ttl), WithCurrent()}
	if a.unresolved != nil {
		opts = append(opts, WithRequestID(a.unresolved.RequestID))
	}
	sent := time.Now()
	taken, err := c.PutIfAbsent(ctx, key.Bucket, key.Key, Value{Data: []byte(o.holder)}, opts...)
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
		// The lease may have started with an earlier put, and may have ended since.
		if held, err = l.touch(ctx); err != nil {
			return nil, nil, err
		}
	}
	a.unresolved = nil
	if !held {
		return nil, taken, nil
	}
	l.ctx, l.end = context.WithCancelCause(c.ctx)
	go l.keep()
	return l, nil, nil
}

// Token is greater than that of every earlier holder. Give it to whatever the lock protects, and let that refuse any token
// smaller than one it has seen: a process that stood still does not know yet that its time is over.
func (l *Lock) Token() uint64 { return l.token }

// Held tells whether nobody else can hold the lock at this moment.
func (l *Lock) Held() bool { return l.ctx.Err() == nil && time.Now().Before(*l.until.Load()) }

// Done is closed when the lock is lost or released.
func (l *Lock) Done() <-chan struct{} { return l.ctx.Done() }

// Context returns a child of ctx for the work that needs the lock: it ends with the lock, too. [context.Cause] is
// [ErrLockLost] if the lock was lost. Calling cancel releases resources, but not the lock.
func (l *Lock) Context(ctx context.Context) (child context.Context, cancel context.CancelFunc) {
	child, end := context.WithCancelCause(ctx)
	stop := context.AfterFunc(l.ctx, func() { end(context.Cause(l.ctx)) })
	return child, func() {
		stop()
		end(nil)
	}
}

// Release lets others have the lock. It is harmless if the lock was lost. If it fails, the lock frees itself after its
// time ([WithLockTTL]).
func (l *Lock) Release() error {
	l.end(nil)
	opts := []DeleteOption{WithCausalContext(l.causal)}
	for _, opt := range exact {
		opts = append(opts, opt)
	}
	_, err := l.client.delete(context.Background(), l.key, opts)
	if isOthers(err) {
		return nil
	}
	return err
}

// keep touches the key in time, again and again, until the lock is released or lost.
func (l *Lock) keep() {
	// So long after the last touch that succeeded comes the next, so that two may fail.
	interval := l.ttl * 3 / 10
	next := l.until.Load().Add(interval - l.ttl)
	for {
		until := *l.until.Load()
		if !sleep(l.ctx, min(time.Until(next), time.Until(until))) {
			return
		}
		began := time.Now()
		if !began.Before(until) {
			l.end(ErrLockLost)
			return
		}
		ctx, cancel := context.WithTimeout(l.ctx, min(interval, until.Sub(began)))
		held, err := l.touch(ctx)
		cancel()
		switch {
		case err != nil:
			next = time.Now().Add(interval / 10)
		case held:
			next = began.Add(interval)
		default:
			l.end(ErrLockLost)
			return
		}
	}
}

// touch prolongs the lock, and returns whether it is still held.
func (l *Lock) touch(ctx context.Context) (held bool, err error) {
	sent := time.Now()
	opts := []TouchOption{WithTTL(l.ttl), WithCausalContext(l.causal)}
	for _, opt := range exact {
		opts = append(opts, opt)
	}
	touched, err := l.client.Touch(ctx, l.key.Bucket, l.key.Key, opts...)
	if isOthers(err) {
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
	l.until.Store(&until)
}

// isOthers tells whether a write with the context of a lock failed because somebody has written the key since.
func isOthers(err error) bool {
	return errors.Is(err, ErrConflict) || errors.Is(err, ErrRequestForgotten)
}

func heldByOther(op operation, taken *CompareResult, tries int) error {
	message := fmt.Sprintf("the lock %q is held", op.key.Key)
	if found, ok := taken.Current.(*Found); ok {
		message += fmt.Sprintf(" by %s", found.Value.Data)
	}
	e := refusal(op, codes.FailedPrecondition, ReasonKeyExists, message, &ErrorDetail{Context: taken.Context})
	e.Attempts = tries
	return e
}
