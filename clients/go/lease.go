package kindred

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"

	"google.golang.org/grpc/codes"

	kindredv1 "github.com/kindred-db/kindred/clients/go/gen/kindred/v1"
)

// attachedKeysMax limits how many attached keys a lock remembers.
const attachedKeysMax = 1000

// attachedKeys holds the keys that may be attached to a lock, by group and name.
type attachedKeys struct {
	mu   sync.Mutex
	keys map[[2]string]*kindredv1.Key
}

// Put stores a value in the lock's bucket and attaches the key to the lock. The key vanishes when the lock is released
// or expires. If that has already happened, Put fails with [ErrLockLost].
func (l *Lock) Put(ctx context.Context, key string, value Value) error {
	t := l.client.Transaction(l.key.Bucket).AttachTo(l).Put(key, value)
	result, err := t.Commit(ctx)
	if err != nil || result.Applied {
		return err
	}
	e := rejection(t.operation(), codes.FailedPrecondition, ReasonConflict, fmt.Sprintf("the lock %q is no longer held", l.key.Key), &ErrorDetail{})
	e.cause = ErrLockLost
	return e
}

// lease returns the lease for a transaction, and remembers the keys that the transaction attaches.
func (l *Lock) lease(mutations []*kindredv1.Mutation) *kindredv1.Lease {
	l.attached.mu.Lock()
	defer l.attached.mu.Unlock()
	if l.attached.keys == nil {
		l.attached.keys = make(map[[2]string]*kindredv1.Key)
	}
	for _, mutation := range mutations {
		if key := mutation.GetPut().GetKey(); key != nil && len(l.attached.keys) < attachedKeysMax {
			l.attached.keys[[2]string{string(key.GetGroup()), nameOf(key)}] = key
		}
	}
	return &kindredv1.Lease{Key: l.key.proto(), Revision: l.token}
}

// readAttached reads the keys of a released lock, which makes watches report their deletion immediately.
func (l *Lock) readAttached(ctx context.Context) {
	l.attached.mu.Lock()
	keys := slices.Collect(maps.Values(l.attached.keys))
	clear(l.attached.keys)
	l.attached.mu.Unlock()
	for part := range slices.Chunk(keys, transactionKeysMax) {
		if _, err := l.client.getTogether(ctx, l.key.Bucket, part); err != nil {
			return // The keys are already gone, and watches still report that within the lock's TTL.
		}
	}
}
