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
	// windowStuck is how long calls may wait without any call ending. The calls in flight then stop counting, so that
	// stuck calls can't block the endpoint.
	windowStuck = time.Second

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
	// lastTook is the duration of the last successful call.
	lastTook time.Duration
	probing  bool
	waiting  list.List
	timer    *time.Timer
}

// A windowSlot is a call's place among those in flight. The zero value holds none.
type windowSlot struct {
	window             *callWindow
	generation, weight int
	enteredAt          time.Time
}

type windowWaiter struct {
	deadline time.Time
	timeout  time.Duration
	weight   int
	admitted chan windowSlot
}

func (w *callWindow) hasRoom(weight int) bool {
	return w.weight == 0 || w.weight+weight <= w.limit && (!w.probing || w.weight < probingCallsMax)
}

func (w *callWindow) take(weight int, now time.Time) windowSlot {
	w.weight += weight
	return windowSlot{w, w.generation, weight, now}
}

// enter waits for a slot, or until ctx is done. The caller must release the slot in either case.
func (w *callWindow) enter(ctx context.Context, weight int) (slot windowSlot, waited bool) {
	now := time.Now()
	w.mu.Lock()
	if w.waiting.Len() == 0 && w.hasRoom(weight) {
		defer w.mu.Unlock()
		return w.take(weight, now), false
	}
	deadline, _ := ctx.Deadline()
	waiter := &windowWaiter{deadline, deadline.Sub(now), weight, make(chan windowSlot, 1)}
	place := w.waiting.PushBack(waiter)
	if w.timer == nil && w.stuck > 0 {
		w.timer = time.AfterFunc(w.stuck, w.forgetStuck)
	} else if w.timer != nil && w.waiting.Len() == 1 {
		w.timer.Reset(w.stuck)
	}
	w.mu.Unlock()
	select {
	case slot = <-waiter.admitted:
	case <-ctx.Done():
		w.mu.Lock()
		defer w.mu.Unlock()
		w.waiting.Remove(place)
		if len(waiter.admitted) > 0 {
			slot = <-waiter.admitted
		} else if weight > 1 {
			w.admit() // A lighter call may fit.
		}
	}
	return slot, true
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
		w.lastTook = time.Since(s.enteredAt)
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
	w.probing = probing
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
		// A call with less time left would probably end with an unknown outcome, so it times out here instead.
		if waiter.deadline.Sub(now) >= max(waiter.timeout/10, min(2*w.lastTook, waiter.timeout/2)) {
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
// to another one. It moves only once, because every endpoint may have failed.
func (c *Client) enterWindow(ctx context.Context, a *attempts) error {
	for moved := false; ; moved = true {
		window, weight := a.window()
		if window == nil {
			return nil
		}
		e, waited := a.endpoint, false
		if a.slot, waited = window.enter(ctx, weight); !waited {
			return nil
		}
		if ended := cmp.Or(ctx.Err(), c.closedError()); ended != nil && a.count > 1 {
			// An earlier attempt may have been applied.
			return a.failed(failure{code: codeOf(ended), message: ended.Error()}, ended)
		} else if ended != nil {
			return notStarted(a.op, codeOf(ended), ended)
		}
		hasLostStream := e.batcher != nil && e.batcher.hasLostStream()
		if moved || e.health.mayLead() && rankOf(e.state()) < worstRank && c.regions.allows(e) && !hasLostStream {
			return nil
		}
		a.slot.release()
		a.count--
		c.choose(ctx, a)
	}
}
