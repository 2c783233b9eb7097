package kindred

import (
	"container/list"
	"context"
	"sync"
	"sync/atomic"
	"time"
)

// An update holds up the next one for at most updateHoldMax, or for a quarter of its own timeout.
const updateHoldMax = time.Second

// An updateQueue runs a client's updates of one key one after another. If they raced, each would store and read the
// siblings of all the others.
//
// The queue only saves work, so it must not fail an update. Every wait has a limit, which keeps a nested update or a stuck
// function from blocking the key, and an update's timeout starts after its wait.
type updateQueue struct {
	mu sync.Mutex
	// byKey holds the functions that start each key's updates, in order. The first one has been called.
	byKey map[Key]*list.List
}

// enter waits until the update is first in the queue, it has waited for half of its timeout, or ctx is done. The update
// sets inFunction while the caller's function runs.
func (q *updateQueue) enter(ctx context.Context, key Key, timeout time.Duration, inFunction *atomic.Bool) (leave func()) {
	waitMax := timeout / 2
	if deadline, ok := ctx.Deadline(); ok {
		// The caller's deadline can't start after the wait, so the update keeps nearly all of that time.
		timeout = time.Until(deadline)
		waitMax = timeout / 20
	}
	waiting, stopWaiting := context.WithTimeout(ctx, waitMax)
	defer stopWaiting()
	q.mu.Lock()
	if q.byKey == nil {
		q.byKey = make(map[Key]*list.List)
	}
	queue := q.byKey[key]
	if queue == nil {
		queue = list.New()
		q.byKey[key] = queue
	}
	var hold *time.Timer
	var place *list.Element
	remove := sync.OnceFunc(func() {
		q.mu.Lock()
		defer q.mu.Unlock()
		if hold != nil {
			hold.Stop()
		}
		isFirst := queue.Front() == place
		queue.Remove(place)
		// A slow function releases all updates at once. If they passed it one by one, the later ones would read its sibling.
		for isFirst && inFunction.Load() && queue.Len() > 0 {
			queue.Remove(queue.Front()).(func())()
		}
		if q.byKey[key] == queue {
			q.startFirst(key)
		}
	})
	place = queue.PushBack(func() {
		if hold == nil {
			hold = time.AfterFunc(min(updateHoldMax, timeout/4), remove)
			stopWaiting()
		}
	})
	q.startFirst(key)
	q.mu.Unlock()
	<-waiting.Done()
	return remove
}

func (q *updateQueue) startFirst(key Key) {
	if first := q.byKey[key].Front(); first != nil {
		first.Value.(func())()
	} else {
		delete(q.byKey, key)
	}
}
