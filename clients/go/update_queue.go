package kindred

import (
	"container/list"
	"context"
	"sync"
	"time"
)

// An update holds up the next one for at most updateHoldMax, or for a quarter of its own timeout.
const updateHoldMax = time.Second

// An updateQueue runs a client's updates of one key one after another. If they raced, each would store and read the
// siblings of all the others.
//
// Correctness never depends on this order, so every wait has a limit. That keeps a nested update or a stuck function
// from blocking the key.
type updateQueue struct {
	mu sync.Mutex
	// byKey holds the functions that start each key's updates, in order. The first one has been called.
	byKey map[Key]*list.List
}

// enter waits until the update is first in the queue, half of its timeout has elapsed, or ctx is done.
func (q *updateQueue) enter(ctx context.Context, key Key, timeout time.Duration) (leave func()) {
	waiting, stopWaiting := context.WithTimeout(ctx, timeout/2)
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
		queue.Remove(place)
		q.startFirst(key)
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
