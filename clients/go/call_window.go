package kindred

import (
	"cmp"
	"container/list"
	"context"
	"sync"
	"time"
)

const (
	// probingCallsMax is the size of the window until the endpoint has served a stream, because those calls are unary.
	probingCallsMax = 64
	// A success narrows the window if it took longer than windowSlow, and otherwise widens it. A full window would delay the
	// renewals of locks inside a cold or busy cluster.
	windowSlow = 500 * time.Millisecond
	// windowStuck is how long calls may wait without any call ending. The calls in flight then stop counting, so that
	// stuck calls can't block the endpoint.
	windowStuck = time.Second
	// windowGrace is how far the wait may extend the default timeout. It bounds the queue of a program that is always
	// faster than its cluster.
	windowGrace = time.Minute

	// A call whose values are larger than smallBytesMax waits in a second window, which counts bytes.
	smallBytesMax    = 4 << 10
	largeWindowBytes = 4 << 20
	largeWeightMin   = 64 << 10
)

// A callWindow limits the calls in flight to one endpoint. The other calls wait in it, oldest first, before they
// are encoded or get a start deadline. docs/adr/0029-automatic-batching.md in the Kindred repository explains the limits.
type callWindow struct {
	// limit is the total weight of the calls in flight. A heavier call goes out alone.
	limit int
	// stuck is zero if the window never gives up on its calls.
	stuck time.Duration

	mu sync.Mutex
	// weight counts the calls that entered in the current generation, which ends when the window gives up on stuck calls.
	weight, generation int
	// heldBack is the part of the limit that only quick successes unlock.
	heldBack int
	// lastTook and succeededAt are the duration and the end of the last successful call.
	lastTook    time.Duration
	succeededAt time.Time
	probing     bool
	waiting     list.List
	timer       *time.Timer
}

// A windowSlot is a call's place among those in flight. The zero value holds none.
type windowSlot struct {
	window             *callWindow
	generation, weight int
	enteredAt          time.Time
}

// A timeLimit is the end of the client's timeout for one operation. Waiting in a window can move it by up to grace.
type timeLimit struct {
	deadline time.Time
	grace    time.Duration
}

type windowWaiter struct {
	ctx   context.Context
	limit *timeLimit
	// since is the start of the wait that hasn't extended the limit yet.
	since   time.Time
	timeout time.Duration
	weight  int
	// place is nil once the window has taken the call from its queue.
	place    *list.Element
	admitted chan windowSlot
}

// left returns the time until the limit or the caller's own deadline, whichever comes first.
func (w *windowWaiter) left(now time.Time) time.Duration {
	if deadline, ok := w.ctx.Deadline(); ok && deadline.Before(w.limit.deadline) {
		return deadline.Sub(now)
	}
	return w.limit.deadline.Sub(now)
}

func (w *callWindow) hasRoom(weight int) bool {
	return w.weight == 0 || w.weight+weight <= w.limit-w.heldBack && (!w.probing || w.weight < probingCallsMax)
}

func (w *callWindow) take(weight int, now time.Time) windowSlot {
	w.weight += weight
	return windowSlot{w, w.generation, weight, now}
}

// tryEnter returns the zero slot if the call must wait.
func (w *callWindow) tryEnter(weight int) windowSlot {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.waiting.Len() > 0 || !w.hasRoom(weight) {
		return windowSlot{}
	}
	return w.take(weight, time.Now())
}

// wait waits for a slot until ctx is done or the limit has passed, and extends the limit. The caller must release the
// slot even if there is an error.
func (w *callWindow) wait(ctx context.Context, weight int, limit *timeLimit) (windowSlot, error) {
	now := time.Now()
	waiter := &windowWaiter{ctx: ctx, limit: limit, since: now, weight: weight, admitted: make(chan windowSlot, 1)}
	waiter.timeout = waiter.left(now)
	timer := time.NewTimer(limit.deadline.Sub(now))
	defer timer.Stop()
	w.mu.Lock()
	waiter.place = w.waiting.PushBack(waiter)
	if w.timer == nil && w.stuck > 0 {
		w.timer = time.AfterFunc(w.stuck, w.forgetStuck)
	}
	if w.waiting.Len() == 1 {
		w.admit() // A call may have ended since tryEnter.
	}
	w.mu.Unlock()
	for {
		select {
		case slot := <-waiter.admitted:
			if !time.Now().Before(limit.deadline) {
				return slot, cmp.Or(ctx.Err(), context.DeadlineExceeded)
			}
			return slot, ctx.Err()
		case <-ctx.Done():
			return w.giveUp(waiter), ctx.Err()
		case <-timer.C:
		}
		w.mu.Lock()
		w.extend(waiter)
		left := time.Until(limit.deadline)
		w.mu.Unlock()
		if left <= 0 {
			return w.giveUp(waiter), context.DeadlineExceeded
		}
		timer.Reset(left)
	}
}

// giveUp ends a wait, and returns the waiter's slot if it has just got one.
func (w *callWindow) giveUp(waiter *windowWaiter) windowSlot {
	w.mu.Lock()
	defer w.mu.Unlock()
	if len(waiter.admitted) > 0 {
		return <-waiter.admitted
	}
	if waiter.place != nil {
		w.waiting.Remove(waiter.place)
	}
	if waiter.weight > 1 {
		w.admit() // A lighter call may fit.
	}
	return windowSlot{}
}

// extend moves a queued call's deadline by its wait, but only up to the last success, so a call behind stuck calls still
// times out. The caller must hold w.mu.
func (w *callWindow) extend(waiter *windowWaiter) {
	if waiter.place == nil || !w.succeededAt.After(waiter.since) {
		return
	}
	by := min(w.succeededAt.Sub(waiter.since), waiter.limit.grace)
	*waiter.limit = timeLimit{waiter.limit.deadline.Add(by), waiter.limit.grace - by}
	waiter.since = w.succeededAt
}

// release frees the slot, unless it is already free.
func (s *windowSlot) release() { s.finish(false) }

// finish is like release, but for a call that was sent.
func (s *windowSlot) finish(succeeded bool) {
	w := s.window
	if w == nil {
		return
	}
	s.window = nil
	w.mu.Lock()
	defer w.mu.Unlock()
	if succeeded {
		w.succeededAt = time.Now()
		w.lastTook = w.succeededAt.Sub(s.enteredAt)
		if w.limit == batchedCallsMax && w.lastTook > windowSlow {
			w.heldBack = min(w.heldBack+1, batchedCallsMax-probingCallsMax)
		} else {
			w.heldBack = max(w.heldBack-1, 0)
		}
	}
	if s.generation == w.generation {
		w.weight -= s.weight
		w.admit()
	}
}

func (w *callWindow) hasWaiting() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.waiting.Len() > 0
}

// setProbing narrows the window while the client checks whether the endpoint serves streams.
func (w *callWindow) setProbing(probing bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.probing = probing; probing {
		w.heldBack = batchedCallsMax - probingCallsMax
	}
	w.admit()
}

func (w *callWindow) forgetStuck() {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.waiting.Len() > 0 {
		w.weight, w.generation, w.probing = 0, w.generation+1, false
		w.admit()
	}
}

// admit gives the free slots to the oldest calls. The caller must hold w.mu.
func (w *callWindow) admit() {
	if w.waiting.Len() == 0 {
		return
	}
	if w.timer != nil {
		w.timer.Reset(w.stuck)
	}
	for now := time.Now(); w.waiting.Len() > 0 && w.hasRoom(w.waiting.Front().Value.(*windowWaiter).weight); {
		waiter := w.waiting.Remove(w.waiting.Front()).(*windowWaiter)
		w.extend(waiter)
		waiter.place = nil
		// A call with less time left would probably end with an unknown outcome, so it times out here instead.
		if waiter.left(now) >= max(waiter.timeout/10, min(2*w.lastTook, waiter.timeout/2)) {
			waiter.admitted <- w.take(waiter.weight, now)
		}
	}
}

func (op *operation) isLarge() bool { return op.start.bytes > smallBytesMax }

// window returns the window that the current attempt must enter, if any, and its weight there.
func (a *attempts) window() (*callWindow, int) {
	switch {
	case a.op.isLarge():
		return &a.endpoint.largeWindow, max(a.op.start.bytes, largeWeightMin)
	case a.op.batchable && a.count == 1 && a.endpoint.batcher != nil:
		return &a.endpoint.batcher.window, 1
	}
	return nil, 0
}

// enterWindow waits until an attempt's endpoint has room for it. If the endpoint fails during the wait, the attempt moves
// to another one. It moves only once, because every endpoint may have failed. ctx must not include the client's timeout.
func (c *Client) enterWindow(ctx context.Context, a *attempts) error {
	for moved := false; ; moved = true {
		window, weight := a.window()
		if window == nil {
			return nil
		}
		if a.slot = window.tryEnter(weight); a.slot.window != nil || a.op.takesLock {
			return nil
		}
		var err error
		a.slot, err = window.wait(ctx, weight, &a.time)
		if ended := cmp.Or(err, c.closedError()); ended != nil && a.count > 1 {
			// An earlier attempt may have been applied.
			return a.failed(failure{code: codeOf(ended), message: ended.Error()}, ended)
		} else if ended != nil {
			return notStarted(a.op, codeOf(ended), ended)
		}
		e := a.endpoint
		hasLostStream := e.batcher != nil && e.batcher.hasLostStream()
		if moved || e.health.mayLead() && rankOf(e.state()) < worstRank && c.regions.allows(e) && !hasLostStream {
			return nil
		}
		a.slot.release()
		a.count--
		choosing, cancel := context.WithDeadline(ctx, a.time.deadline)
		c.choose(choosing, a)
		cancel()
	}
}
