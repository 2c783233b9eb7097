package kindred

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	kindredv1 "github.com/kindred-db/kindred/clients/go/gen/kindred/v1"
)

// fill takes every slot of a window, and keeps it from giving up on them.
func (w *callWindow) fill(t *testing.T) (slots []windowSlot) {
	w.limit, w.heldBack, w.stuck = batchedCallsMax, 0, time.Hour
	for range batchedCallsMax {
		slots = append(slots, w.tryEnter(1))
	}
	return slots
}

func TestSuccessesExtendTheLimitOfAWaitingCall(t *testing.T) {
	for _, c := range []struct {
		successes                  int
		grace, callerTimeout, want time.Duration
	}{
		{5, time.Minute, time.Hour, 15 * time.Second},
		{40, time.Minute, time.Hour, 65 * time.Second},
		{0, time.Minute, time.Hour, 5 * time.Second},
		{40, 0, time.Hour, 5 * time.Second},
		{40, time.Minute, 9 * time.Second, 9 * time.Second},
	} {
		synctest.Test(t, func(t *testing.T) {
			var window callWindow
			for i, slot := range window.fill(t)[:c.successes] {
				defer time.AfterFunc(time.Duration(i+1)*2*time.Second, func() { slot.finish(true) }).Stop()
			}
			ctx, cancel := context.WithTimeout(t.Context(), c.callerTimeout)
			defer cancel()
			began := time.Now()
			_, err := window.wait(ctx, batchedCallsMax, &timeLimit{began.Add(5 * time.Second), c.grace})
			if took := time.Since(began); took != c.want || !errors.Is(err, context.DeadlineExceeded) {
				t.Errorf("%+v: the wait ended after %v with %v", c, took, err)
			}
		})
	}
}

func TestWindowFollowsTheSpeedOfItsCalls(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		window := callWindow{limit: batchedCallsMax}
		window.setProbing(true)
		window.setProbing(false)
		var widths []int
		for _, took := range []time.Duration{0, 0, 0, 0, time.Second, time.Second} {
			var slots []windowSlot
			for slot := window.tryEnter(1); slot.window != nil; slot = window.tryEnter(1) {
				slots = append(slots, slot)
			}
			time.Sleep(took)
			for _, slot := range slots {
				slot.finish(true)
			}
			widths = append(widths, len(slots))
		}
		if got := fmt.Sprint(widths); got != "[64 128 256 512 512 64]" {
			t.Errorf("the widths are %s", got)
		}
	})
}

func TestWindowAdmitsTheOldestCallThatHasTimeLeft(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var window callWindow
		slots, admitted := window.fill(t), make(chan time.Duration, 4)
		var calls sync.WaitGroup
		for _, timeout := range []time.Duration{time.Second, 10 * time.Second, 2 * time.Minute, time.Minute} {
			calls.Go(func() {
				ctx, cancel := context.WithTimeout(t.Context(), timeout)
				defer cancel()
				if slot, _ := window.wait(ctx, 1, &timeLimit{deadline: time.Now().Add(time.Hour)}); slot.window != nil {
					admitted <- timeout
				}
			})
			synctest.Wait()
		}
		time.Sleep(9500 * time.Millisecond)
		slots[0].release()
		calls.Wait()
		if got := <-admitted; got != 2*time.Minute || len(admitted) > 0 || window.hasWaiting() {
			t.Errorf("the window admitted the call with the timeout %v, and %d more", got, len(admitted))
		}
	})
}

func TestWaitingCallIsNotApplied(t *testing.T) {
	n := startBatchingNode(t)
	c, b := busyClient(t, n.fakeNode)
	slots := b.window.fill(t)
	put := func(ctx context.Context, want error) {
		_, err := c.Put(ctx, "b", "k", Value{})
		if e, ok := errors.AsType[*Error](err); !ok || !errors.Is(err, want) || e.Outcome != OutcomeNotApplied {
			t.Errorf("the put returned %v, want %v", err, want)
		}
	}
	late, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
	defer cancel()
	put(late, context.DeadlineExceeded)

	var calls sync.WaitGroup
	canceled, cancel := context.WithCancel(t.Context())
	calls.Go(func() { put(canceled, context.Canceled) })
	waitUntil(t, "the put waits", b.window.hasWaiting)
	cancel()
	calls.Wait()

	calls.Go(func() { put(t.Context(), ErrClosed) })
	waitUntil(t, "the put waits", b.window.hasWaiting)
	c.Close()
	slots[0].release()
	calls.Wait()
	if sent := len(n.batched()) + len(requests[*kindredv1.PutRequest](n.fakeNode)); sent > 0 {
		t.Errorf("%d puts were sent", sent)
	}
}

func TestWaitingCallLeavesANodeThatDrains(t *testing.T) {
	if waited, moved := pauseWithWaitingPuts(t, startBatchingNode(t).fakeNode); moved != waited {
		t.Errorf("%d of %d waiting puts moved", moved, waited)
	}
}

func TestWaitingCallStaysWithANodeThatNeverServedStreams(t *testing.T) {
	if waited, moved := pauseWithWaitingPuts(t, startNode(t, func(*fakeNode) {})); moved != 0 {
		t.Errorf("%d of %d waiting puts moved", moved, waited)
	}
}

// pauseWithWaitingPuts probes a node, and stops batching while puts wait for it. They can move to a second node.
func pauseWithWaitingPuts(t *testing.T, n *fakeNode) (waited, moved int) {
	other := startBatchingNode(t)
	c := dialNodes(t, []*fakeNode{n, other.fakeNode}, WithoutDirectRouting(), WithBatching(true), WithAttempts(1))
	b := c.endpoints.all[0].batcher
	waitUntil(t, "the client connects", c.endpoints.all[0].usable)
	b.probe()
	slots := b.window.fill(t)
	var calls sync.WaitGroup
	for i := range 4 {
		calls.Go(func() {
			if _, err := c.Put(t.Context(), "b", fmt.Sprint(i), Value{}); err != nil {
				t.Error(err)
			}
		})
	}
	waitUntil(t, "each put waits or has arrived", func() bool {
		b.window.mu.Lock()
		defer b.window.mu.Unlock()
		waited = b.window.waiting.Len()
		return waited > 0 && waited+len(requests[*kindredv1.PutRequest](other.fakeNode)) == 4
	})
	b.mu.Lock()
	b.pause()
	b.mu.Unlock()
	slots[0].release()
	calls.Wait()
	return waited, waited - len(requests[*kindredv1.PutRequest](n))
}
