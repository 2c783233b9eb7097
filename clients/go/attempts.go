package kindred

import (
	"cmp"
	"context"
	"math/rand/v2"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/peer"
)

// Retries use exponential backoff with full jitter. The first retry usually goes to another node, so the base delay is
// short.
const (
	backoffBase = 25 * time.Millisecond
	backoffMax  = time.Second
)

const closedMessage = "the client is closed"

// An operation describes the call that is being attempted. The functions that send a call pass it by pointer, because
// each copy enlarges the goroutine's stack, and stacks are most of the cost of a burst.
type operation struct {
	name  string
	write bool
	key   Key
	// requestID is the ID of a write, once one has been assigned.
	requestID RequestID
	// resent is true if the caller supplied requestID, so an earlier call may have applied the write.
	resent bool
	// at is the only endpoint that can serve the operation, or nil if any endpoint can.
	at *endpoint
	// spread is true for watches, which are distributed evenly over the endpoints.
	spread bool
	// atMostOnce is true for a write without a request ID. It is not retried if an attempt may have been applied.
	atMostOnce bool
	// staysInRegion is true for a CRDT update, which stays in the region of an attempt that may have been applied.
	staysInRegion bool
	// idempotent is true for a write that is safe to resend while an earlier attempt is in flight.
	idempotent bool
	// optional is true if the operation should fail when the endpoint in at is unresponsive.
	optional bool
	// pipelined is true for an operation in a Pipeline. Backpressure can delay it for long, so a write has no start deadline.
	pipelined bool
	// batchable is true if the first attempt may share a stream with other calls, and must therefore enter a callWindow.
	batchable bool
	// lease is true for the renewal or release of a lock, which nothing in the client may delay.
	lease bool
	// takesLock is true for the put that acquires a lock. It never waits in a callWindow, because the lease counts from
	// before the wait.
	takesLock bool
	start     startDeadline
}

// attempts holds the retry state of one operation.
type attempts struct {
	op    operation
	limit int
	count int
	// throttled is the number of attempts that a quota rejected, and lastThrottled is the latest of them.
	throttled, lastThrottled int
	// endpoint is the target of the last attempt. The next attempt avoids it.
	endpoint *endpoint
	slot     windowSlot
	time     timeLimit
	// origin is the first endpoint that may have applied an operation that stays in its region.
	origin *endpoint
	// unknown is true if any attempt may have been applied. It stays true even if a later attempt is rejected.
	unknown bool
	// wait is the minimum delay before the next attempt. It is set when batch items fail, and for start deadlines.
	wait time.Duration
	// misconfigured describes a configuration error that made an endpoint unreachable. The client reports this error in
	// preference to errors from endpoints that are merely down.
	misconfigured string
}

// failed records the failure of the last attempt. It returns the error to report if the operation is not retried. If
// the operation must stop because its context is done or the client is closed, the caller passes that error as the
// second argument.
func (a *attempts) failed(f failure, ended error) *Error {
	e := &Error{
		Op:          a.op.name,
		Code:        f.code,
		Message:     f.message,
		SafeToRetry: true,
		RequestID:   a.op.requestID,
		Attempts:    a.count,
		Endpoint:    a.endpoint.address,
		Detail:      detailFromProto(f.detail),
		region:      f.detail.GetRegion(),
	}
	if f.connectFailure != nil {
		e.Message = a.connectFailureMessage(f.connectFailure)
	}
	if f.detail == nil {
		if e.cause = ended; ended == ErrClosed {
			e.Message = closedMessage
		}
	} else {
		e.Reason = Reason(f.detail.GetReason())
		e.SafeToRetry = f.detail.GetSafeToRetry()
	}
	if a.op.write {
		e.Outcome = f.outcome()
		a.unknown = a.unknown || e.Outcome == OutcomeUnknown
		if a.unknown {
			e.Outcome = OutcomeUnknown
			e.SafeToRetry = e.SafeToRetry && !a.op.atMostOnce
		}
	}
	return e.afterEarlierCall(a.op.resent)
}

func (a *attempts) connectFailureMessage(cause *connectFailure) string {
	message := "no connection to " + a.endpoint.address + ": " + cause.text
	if cause.misconfigured {
		a.misconfigured = message
	}
	return cmp.Or(a.misconfigured, message)
}

// interruptedBy sets the error's code and cause from err, which interrupted the wait between attempts.
func (e *Error) interruptedBy(err error) *Error {
	e.Code, e.cause = codeOf(err), err
	if err == ErrClosed {
		e.Message = closedMessage
	}
	return e
}

// next reports whether to retry after a failure, and how long to wait first.
func (a *attempts) next(f failure, ended bool, remaining time.Duration) (delay time.Duration, again bool) {
	// Several items of a batch can report the same attempt.
	if f.overQuota() && a.limit > 1 && a.lastThrottled != a.count {
		a.throttled, a.lastThrottled = a.throttled+1, a.count
	}
	if a.isLast() || !f.retryable(ended) || a.op.atMostOnce && a.unknown {
		return 0, false
	}
	delay = max(backoff(a.count), f.retryAfter(), a.wait)
	return delay, delay < remaining
}

// isLast reports whether the current attempt reaches the limit. Attempts that a quota rejected don't count.
func (a *attempts) isLast() bool { return a.count-a.throttled >= a.limit }

// backoff returns a random delay to wait after the given number of attempts.
func backoff(count int) time.Duration {
	ceiling := backoffMax
	if shift := count - 1; shift < 6 {
		ceiling = min(ceiling, backoffBase<<shift)
	}
	return rand.N(ceiling)
}

// raceBackoff returns a random delay to wait after the given number of lost races. The cycle argument is the duration
// of one read-modify-write cycle. Writers race when their cycles overlap, so the upper bound of the delay starts at
// that duration.
func raceBackoff(races int, cycle time.Duration) time.Duration {
	ceiling := backoffMax
	if shift := races - 1; shift < 10 {
		ceiling = min(ceiling, cycle<<shift)
	}
	return rand.N(max(ceiling, 1))
}

// attempt runs an operation, retrying until it succeeds or fails permanently. The callback makes a single attempt
// against a.endpoint. If that attempt fails, the callback also reports whether the request may have been sent.
//
// A Pipeline takes the same steps (choose and backOff), but without a goroutine that waits for each attempt.
func (c *Client) attempt(ctx context.Context, op operation, once func(ctx context.Context, a *attempts) (sent bool, err error)) error {
	return c.run(ctx, c.newAttempts(&op), once)
}

func (c *Client) newAttempts(op *operation) *attempts {
	a := new(attempts)
	a.op, a.limit = *op, c.options.attempts
	return a
}

// run is like attempt, but takes the operation's retry state.
func (c *Client) run(ctx context.Context, a *attempts, once func(ctx context.Context, a *attempts) (sent bool, err error)) error {
	a.time = timeLimit{time.Now().Add(c.options.timeout), c.options.grace}
	if err := c.checkStart(ctx, a); err != nil {
		return err
	}
	caller := c.options.traced(ctx)
	ctx, cancel := context.WithDeadline(caller, a.time.deadline)
	defer cancel()
	defer a.slot.release()
	for {
		c.choose(ctx, a)
		grace := a.time.grace
		if err := c.enterWindow(caller, a); err != nil {
			return err
		}
		if a.time.grace != grace {
			ctx, cancel = context.WithDeadline(caller, a.time.deadline)
			defer cancel()
		}
		flight := a.newFlight(ctx, c.monitor, cancel)
		c.monitor.begin(flight)
		sent, err := once(ctx, a)
		a.slot.finish(err == nil)
		if err = c.monitor.end(flight, err); err == nil {
			return nil
		}
		if flight.abandoned {
			// The attempts share one context until the monitor cancels it, which saves an allocation for most calls.
			ctx, cancel = context.WithDeadline(caller, a.time.deadline)
			defer cancel()
		}
		if err := c.backOff(ctx, a, failureOf(err, sent), flight.abandoned); err != nil {
			return err
		}
	}
}

// checkStart returns the error for an operation that has sent nothing, if its context is done or the client is closed.
func (c *Client) checkStart(ctx context.Context, a *attempts) error {
	if err := cmp.Or(ctx.Err(), c.closedError()); err != nil {
		return notStarted(a.op, codeOf(err), err)
	}
	return nil
}

// choose counts the next attempt and picks its endpoint.
func (c *Client) choose(ctx context.Context, a *attempts) {
	for {
		if !c.ready(ctx) {
			a.endpoint = c.endpoints.cluster.blocked
			a.count++
			return
		}
		a.endpoint = c.routeOperation(&a.op, a.endpoint)
		if !a.op.write || a.op.pipelined || a.op.lease || !c.monitor.rejects(ctx, a.endpoint, a.op.start.bytes) {
			break
		}
	}
	if a.origin != nil {
		a.endpoint = c.regions.near(ctx, a.origin, a.endpoint)
	}
	a.count++
}

// backOff records a failed attempt and waits until the next one is due. If there is none, it returns the final error.
func (c *Client) backOff(ctx context.Context, a *attempts, f failure, abandoned bool) error {
	ended := cmp.Or(ctx.Err(), c.closedError())
	if a.op.start.options != nil {
		a.wait = a.op.start.failed(c.monitor, f, a.op.staysInRegion)
	}
	failed := a.failed(f, ended)
	delay, again := a.next(f, ended != nil, remaining(ctx))
	if !again || abandoned && a.op.optional {
		return failed
	}
	if a.op.staysInRegion && a.unknown {
		a.origin = cmp.Or(a.origin, a.endpoint)
	}
	if !sleep(ctx, delay) {
		return failed.interruptedBy(ctx.Err())
	}
	return nil
}

// invoke executes an operation that is a unary RPC of a service other than KeyValueService.
func invoke[Response any](
	ctx context.Context, c *Client, op operation, rpc func(context.Context, grpc.ClientConnInterface, grpc.CallOption) (Response, error),
) (response Response, err error) {
	err = c.attempt(ctx, op, func(ctx context.Context, a *attempts) (sent bool, err error) {
		var to peer.Peer
		response, err = rpc(ctx, a.endpoint.conn, grpc.Peer(&to))
		return to.Addr != nil, err
	})
	return response, err
}

func remaining(ctx context.Context) time.Duration {
	deadline, _ := ctx.Deadline()
	return time.Until(deadline)
}

// sleep waits for delay. It returns false if ctx is done first.
func sleep(ctx context.Context, delay time.Duration) bool {
	timer := time.NewTimer(delay)
	defer timer.Stop()
	select {
	case <-timer.C:
		return true
	case <-ctx.Done():
		return false
	}
}
