package kindred

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

func TestUpdateQueueLimitsEveryWait(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var queue updateQueue
		enter := func(ctx context.Context, timeout, want time.Duration) func() {
			t.Helper()
			began := time.Now()
			leave := queue.enter(ctx, Key{"default", "a"}, timeout, new(atomic.Bool))
			if waited := time.Since(began); waited != want {
				t.Errorf("waited %v, want %v", waited, want)
			}
			return leave
		}
		canceled, cancel := context.WithCancel(t.Context())
		cancel()
		leaveOuter := enter(t.Context(), time.Minute, 0)
		enter(canceled, time.Minute, 0)()
		enter(t.Context(), 200*time.Millisecond, 100*time.Millisecond)()
		limited, cancel := context.WithTimeout(t.Context(), 4*time.Second)
		defer cancel()
		enter(limited, time.Minute, 200*time.Millisecond)()
		enter(t.Context(), time.Minute, 700*time.Millisecond)()
		leaveOuter()
		if len(queue.byKey) > 0 {
			t.Error("the key still has a queue")
		}
	})
}
