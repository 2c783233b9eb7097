package kindred

import (
	"context"
	"errors"
	"math"
	"math/big"
	"runtime"
	"slices"
	"sync"
	"time"

	kindredv1 "github.com/kindred-db/kindred/clients/go/gen/kindred/v1"
)

// A Counter is a CRDT counter, so concurrent additions are never lost. It is safe for concurrent use. Create it once
// and reuse it: while one call is in flight, a Counter collects further additions and sends them together in the next
// call. Each of them still returns the value right after its own amount.
type Counter struct {
	field field

	mu sync.Mutex
	// inFlight is true while a call is in flight. waiting holds the calls queued behind it, in order.
	inFlight bool
	waiting  []*sum
	// writer is accessed only by the goroutine that is making the current call.
	writer *writer
}

// A sum is a group of additions that are sent in one call.
type sum struct {
	ctx       context.Context
	amount    int64
	additions []*addition
	sent      bool
	// abandoned is the portion of amount that was added by callers who have stopped waiting.
	abandoned int64
	result    *Future[int64]
}

// An addition is one caller's part of a sum.
type addition struct {
	sum *sum
	// amount is zero if the caller has withdrawn the addition.
	amount int64
	// value is the count right after this addition. It is set before the sum has a result.
	value int64
}

// add appends an addition. The caller must hold the counter's lock.
func (s *sum) add(n int64) *addition {
	a := &addition{sum: s, amount: n}
	s.amount += n
	s.additions = append(s.additions, a)
	return a
}

// distribute gives each addition its value, given the count after all of them. Like the count, the values saturate.
func (s *sum) distribute(count int64) {
	value := big.NewInt(count)
	for _, a := range slices.Backward(s.additions) {
		switch {
		case value.IsInt64():
			a.value = value.Int64()
		case value.Sign() < 0:
			a.value = math.MinInt64
		default:
			a.value = math.MaxInt64
		}
		value.Sub(value, big.NewInt(a.amount))
	}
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
	a, err := c.join(ctx, n)
	c.mu.Unlock()
	if err != nil {
		return 0, err
	}
	_, err = a.sum.result.Wait(ctx)
	if c.field.exact && ctx.Err() != nil {
		err = c.withdraw(a, err)
	}
	if err != nil {
		return 0, err
	}
	return a.value, nil
}

// AddOnce is like [Counter.Add], but makes a call of its own with your request ID. If the outcome is unknown, call it
// again with the same arguments. For 10 minutes, n counts at most once.
func (c *Counter) AddOnce(ctx context.Context, n int64, id RequestID) (int64, error) {
	response, err := c.field.changeWithID(ctx, &kindredv1.Change{Change: &kindredv1.Change_Count{Count: n}}, id, true)
	if err != nil {
		return 0, err
	}
	value, err := c.field.valueAfter(ctx, response)
	return value.GetCount(), err
}

// Value reads the counter. It returns 0 if the counter does not exist.
func (c *Counter) Value(ctx context.Context, opts ...ReadOption) (int64, error) {
	value, err := c.field.read(ctx, opts)
	return value.GetCount(), err
}

// A CounterReading is the result of [Counter.Read].
type CounterReading struct {
	Value int64
	// ExpireTime is zero if the counter does not exist or never expires.
	ExpireTime time.Time
}

// Read is like [Counter.Value], but also returns the counter's expiration time.
func (c *Counter) Read(ctx context.Context, opts ...ReadOption) (CounterReading, error) {
	version, err := c.field.version(ctx, opts)
	reading := CounterReading{Value: c.field.within(version.GetMerged()).GetCount()}
	if expires := version.GetExpireTime(); expires != nil {
		reading.ExpireTime = expires.AsTime()
	}
	return reading, err
}

// join adds n to the most recently queued call. If the combined amount would overflow, it queues a new call instead.
func (c *Counter) join(ctx context.Context, n int64) (*addition, error) {
	op := operation{name: "update", write: true, key: c.field.key}
	if err := ctx.Err(); err != nil {
		return nil, notStarted(op, codeOf(err), err)
	}
	if len(c.waiting) > 0 {
		last := c.waiting[len(c.waiting)-1]
		if fits(last.amount, n) {
			return last.add(n), nil
		}
	}
	// Other callers may join this call, so it must not be canceled when the first caller's context is.
	s := &sum{ctx: context.WithoutCancel(ctx), result: &Future[int64]{op: op, done: make(chan struct{})}}
	c.waiting = append(c.waiting, s)
	return s.add(n), nil
}

// withdraw tries to cancel an addition after the caller's context is done. It returns the error to give that caller.
// The err argument is the error that Future.Wait returned.
func (c *Counter) withdraw(a *addition, err error) error {
	s, n := a.sum, a.amount
	c.mu.Lock()
	defer c.mu.Unlock()
	select {
	case <-s.result.done: // The call just finished and included n, so return its result.
		return s.result.err
	default:
	}
	if s.sent || !fits(s.amount, -n) {
		s.abandoned += n
		return err
	}
	s.amount -= n
	a.amount = 0
	var failed *Error
	if errors.As(err, &failed) {
		failed.Outcome, failed.Attempts = OutcomeNotApplied, 0
	}
	return err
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
		s.distribute(value)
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
