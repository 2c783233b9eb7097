package kindred

import (
	"context"
	"errors"
	"runtime"
	"sync"

	kindredv1 "github.com/kindred-db/kindred/clients/go/gen/kindred/v1"
)

// A Counter is a CRDT counter, so concurrent additions are never lost. It is safe for concurrent use. Create it once
// and reuse it: while one call is in flight, a Counter collects further additions and sends them together in the next
// call.
type Counter struct {
	field field

	mu sync.Mutex
	// inFlight is true while a call is in flight. waiting holds the calls queued behind it, in order.
	inFlight bool
	waiting  []*sum
	// writer is accessed only by the goroutine that is making the current call.
	writer *writer
}

// A sum is a group of additions that are sent in one call. Their callers all receive the same result.
type sum struct {
	ctx    context.Context
	amount int64
	sent   bool
	// abandoned is the portion of amount that was added by callers who have stopped waiting.
	abandoned int64
	result    *Future[int64]
}

// Counter returns a handle to the counter stored at key. It does not contact the cluster.
func (c *Client) Counter(bucket, key string, opts ...DataTypeOption) *Counter {
	return &Counter{field: c.field(bucket, key, opts)}
}

// Add adds n, which may be negative, and returns the counter's value right after the addition.
//
// If another call is in flight, the addition is queued. Canceling ctx removes a queued addition only if the counter
// uses [WithExactCount]. Otherwise, the addition is still sent.
//
// An [*Error] with [OutcomeNone] means that n was added, but the new value could not be read.
func (c *Counter) Add(ctx context.Context, n int64) (int64, error) {
	c.mu.Lock()
	if !c.inFlight {
		c.inFlight = true
		c.mu.Unlock()
		defer c.next()
		return c.send(ctx, n)
	}
	s, err := c.join(ctx, n)
	c.mu.Unlock()
	if err != nil {
		return 0, err
	}
	value, err := s.result.Wait(ctx)
	if c.field.exact && ctx.Err() != nil {
		return c.withdraw(s, n, err)
	}
	return value, err
}

// Value reads the counter. It returns 0 if the counter does not exist.
func (c *Counter) Value(ctx context.Context, opts ...ReadOption) (int64, error) {
	value, err := c.field.read(ctx, opts)
	return value.GetCount(), err
}

// join adds n to the most recently queued call. If the combined amount would overflow, it queues a new call instead.
func (c *Counter) join(ctx context.Context, n int64) (*sum, error) {
	op := operation{name: "update", write: true, key: c.field.key}
	if err := ctx.Err(); err != nil {
		return nil, notStarted(op, codeOf(err), err)
	}
	if len(c.waiting) > 0 {
		last := c.waiting[len(c.waiting)-1]
		if fits(last.amount, n) {
			last.amount += n
			return last, nil
		}
	}
	// Other callers may join this call, so it must not be canceled when the first caller's context is.
	s := &sum{
		ctx: context.WithoutCancel(ctx), amount: n, result: &Future[int64]{op: op, done: make(chan struct{})},
	}
	c.waiting = append(c.waiting, s)
	return s, nil
}

// withdraw tries to cancel the addition of n after the caller's context is done. It returns the result to give that
// caller. The err argument is the error that Future.Wait returned.
func (c *Counter) withdraw(s *sum, n int64, err error) (int64, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	select {
	case <-s.result.done: // The call just finished and included n, so return its result.
		return s.result.Result()
	default:
	}
	if s.sent || !fits(s.amount, -n) {
		s.abandoned += n
		return 0, err
	}
	s.amount -= n
	var failed *Error
	if errors.As(err, &failed) {
		failed.Outcome, failed.Attempts = OutcomeNotApplied, 0
	}
	return 0, err
}

// next starts the next queued call, if there is one.
func (c *Counter) next() {
	// Callers that just received a result often call Add again right away. Yield so that those additions can be
	// included in this call.
	runtime.Gosched()
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.waiting) == 0 {
		c.inFlight = false
		return
	}
	s := c.waiting[0]
	c.waiting = c.waiting[1:]
	s.sent = true
	go func() {
		defer c.next()
		value, err := c.send(s.ctx, s.amount)
		c.mu.Lock()
		defer c.mu.Unlock()
		s.result.resolve(value, err)
		if c.field.exact && wasApplied(err) {
			c.writer.subtract(s.abandoned)
		}
	}()
}

// wasApplied reports whether an addition that returned err was applied.
func wasApplied(err error) bool {
	var failed *Error
	return err == nil || errors.As(err, &failed) && failed.Outcome == OutcomeNone
}

func (c *Counter) send(ctx context.Context, n int64) (int64, error) {
	if c.field.exact {
		value, err := c.addTotal(ctx, n)
		return value.GetCount(), err
	}
	value, err := c.field.changeAndRead(ctx, &kindredv1.Change{Change: &kindredv1.Change_Count{Count: n}})
	return value.GetCount(), err
}
