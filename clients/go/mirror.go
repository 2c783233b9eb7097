package kindred

// "Mirrors" in docs/reference/clients.md in the Kindred repository has the rules that this file implements.

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

	kindredv1 "github.com/kindred-db/kindred/clients/go/gen/kindred/v1"
)

const (
	// If the cluster still has an older value after this long, it has lost the newer one, as in a restore.
	mirrorHoldsNewer = time.Minute
	// A watch doesn't see the renewals of a lock, so a short interruption must not expire its attached keys.
	mirrorExpiresAfter  = 5 * time.Second
	mirrorCheckInterval = time.Second
	mirrorReloadPause   = 100 * time.Millisecond
)

// A Mirror is a copy of the keys under a prefix, which follows their changes in the background. Reads come from memory.
// During an outage, they return the old copy, and [Mirror.StaleSince] is set. A Mirror is safe for concurrent use. Every
// read returns the same values, so don't modify their maps, slices or pointers.
type Mirror[T any] struct {
	bucket *Bucket[T]
	// ctx is canceled with the reason why the mirror has ended.
	ctx    context.Context
	cancel context.CancelCauseFunc
	loaded func()

	// stepping orders the steps and their listeners, and guards the next two fields.
	stepping sync.Mutex
	// loading holds the next copy until the watch has synced. It is nil afterward.
	loading keyStates
	// declined holds the states that are older than the mirror's.
	declined map[string]declinedState

	// Changing the remaining fields requires mu. Changing entries also requires stepping.
	mu      sync.RWMutex
	entries map[string]*mirrorEntry[T]
	// order holds the sorted keys, or is nil if they have changed.
	order      []string
	staleSince time.Time
	listeners  []*func([]MirrorChange[T])
}

// A MirrorChange describes a key whose stored content has changed.
type MirrorChange[T any] struct {
	Key string
	// Value is the zero value unless Found is true.
	Value T
	Found bool
	// Err is set if the value can't be decoded or resolved.
	Err error
}

// keyStates holds nil or an absent state for a key that is gone.
type keyStates map[string]*kindredv1.GetResponse

type declinedState struct {
	state    *kindredv1.GetResponse
	acceptAt time.Time
}

type mirrorEntry[T any] struct {
	state *kindredv1.GetResponse
	MirrorChange[T]
}

// Mirror loads the keys that start with prefix into memory, and keeps them up to date until you call [Mirror.Close].
// ctx limits only the first load.
func (b *Bucket[T]) Mirror(ctx context.Context, prefix string) (*Mirror[T], error) {
	loaded := make(chan struct{})
	m := newMirror(b, sync.OnceFunc(func() { close(loaded) }))
	go func() { m.end(m.follow(prefix)) }()
	go func() {
		for sleep(m.ctx, mirrorCheckInterval) {
			m.check(time.Now())
		}
	}()
	select {
	case <-loaded:
		return m, nil
	case <-m.ctx.Done():
		return nil, context.Cause(m.ctx)
	case <-ctx.Done():
		m.Close()
		return nil, notStarted(operation{name: "mirror"}, codeOf(ctx.Err()), ctx.Err())
	}
}

func newMirror[T any](b *Bucket[T], loaded func()) *Mirror[T] {
	m := &Mirror[T]{
		bucket: b, loaded: loaded,
		loading: keyStates{}, declined: map[string]declinedState{}, entries: map[string]*mirrorEntry[T]{},
	}
	m.ctx, m.cancel = context.WithCancelCause(context.Background())
	return m
}

// Get returns the value of a key. It fails if the value can't be decoded or resolved, or if the mirror has ended.
func (m *Mirror[T]) Get(key string) (value T, found bool, err error) {
	m.mu.RLock()
	defer m.mu.RUnlock()
	if entry := m.entries[key]; entry != nil && m.Err() == nil {
		return entry.Value, entry.Found, entry.Err
	}
	return value, false, m.Err()
}

// Entries returns the readable keys and their values, in byte order. It fails only if the mirror has ended.
func (m *Mirror[T]) Entries() ([]KeyValue[T], error) {
	if err := m.Err(); err != nil {
		return nil, err
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.order == nil {
		m.order = slices.Sorted(maps.Keys(m.entries))
	}
	entries := make([]KeyValue[T], 0, len(m.order))
	for _, key := range m.order {
		if entry := m.entries[key]; entry.Found {
			entries = append(entries, KeyValue[T]{key, entry.Value})
		}
	}
	return entries, nil
}

// OnChange calls listener with the changes of each step, until you call remove. The next step waits for the listener.
func (m *Mirror[T]) OnChange(listener func(changes []MirrorChange[T])) (remove func()) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.listeners = append(m.listeners, &listener)
	return func() {
		m.mu.Lock()
		defer m.mu.Unlock()
		m.listeners = slices.DeleteFunc(m.listeners, func(other *func([]MirrorChange[T])) bool { return other == &listener })
	}
}

// StaleSince returns when the mirror noticed a disconnection or a gap, or when it ended. It is zero while it is in sync.
func (m *Mirror[T]) StaleSince() time.Time {
	m.mu.RLock()
	defer m.mu.RUnlock()
	return m.staleSince
}

// Err returns nil until the mirror is closed or an error ends its watch.
func (m *Mirror[T]) Err() error { return context.Cause(m.ctx) }

// Close ends the mirror's watch. Reads then fail with [ErrClosed].
func (m *Mirror[T]) Close() { m.end(fmt.Errorf("%w mirror", ErrClosed)) }

func (m *Mirror[T]) end(cause error) {
	m.cancel(cause)
	m.markStale()
}

func (m *Mirror[T]) markStale() {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.staleSince.IsZero() {
		m.staleSince = time.Now()
	}
}

// follow runs the watch until it fails or the mirror is closed.
func (m *Mirror[T]) follow(prefix string) error {
	b := m.bucket
	var w *Watch
	w = b.client.Watch(b.name, WithPrefix(prefix), rangeOption(b.scope), WithReportExpiry(), OnConnectionChange(func(err error) {
		// Only a complete copy can resume.
		if err != nil && m.interrupt(false) {
			w.request.ResumeToken = nil
		}
	}))
	for {
		var met []byte
		err := w.follow(m.ctx, func(message *kindredv1.WatchResponse) bool {
			for _, change := range message.GetChanges() {
				if group := change.GetKey().GetGroup(); len(group) > 0 && w.request.GetRange().Group == nil {
					met = group
					return false
				}
				if change.GetReplayed() {
					return false
				}
			}
			m.apply(message, time.Now())
			return true
		})
		if met != nil {
			return b.client.rejectGroups(m.ctx, "mirror", b.name, met)
		}
		if err != nil {
			return err
		}
		m.interrupt(true)
		w.request.ResumeToken = nil
		_ = sleep(m.ctx, mirrorReloadPause) // If the mirror is closed, the next watch reports that.
	}
}

// interrupt marks the mirror as stale. It returns true if the mirror needs a new copy, which an unfinished load also does.
func (m *Mirror[T]) interrupt(reload bool) bool {
	m.stepping.Lock()
	defer m.stepping.Unlock()
	if reload = reload || m.loading != nil; reload {
		m.loading = keyStates{}
	}
	m.markStale()
	return reload
}

func (m *Mirror[T]) apply(message *kindredv1.WatchResponse, now time.Time) {
	if message.GetGap() {
		m.interrupt(true)
	}
	m.stepping.Lock()
	defer m.stepping.Unlock()
	states, isReload := m.loading, m.loading != nil
	if !isReload {
		states = keyStates{}
	}
	for _, change := range message.GetChanges() {
		states[nameOf(change.GetKey())] = change.GetState()
	}
	if isReload {
		if !message.GetSynced() {
			return
		}
		m.loading = nil
		for key := range m.entries {
			if _, exists := states[key]; !exists {
				states[key] = nil
			}
		}
	}
	maps.DeleteFunc(states, func(key string, state *kindredv1.GetResponse) bool {
		declined, wasDeclined := m.declined[key]
		delete(m.declined, key)
		if entry := m.entries[key]; entry == nil || !isReload && !wasDeclined || !isOlder(state, entry.state) {
			return false
		}
		if !wasDeclined {
			declined.acceptAt = now.Add(mirrorHoldsNewer)
		}
		m.declined[key] = declinedState{state, declined.acceptAt}
		return true
	})
	m.step(states, !message.GetCatchingUp())
	m.loaded()
}

// check accepts the declined states that are due, or drops the expired keys that no node can report.
func (m *Mirror[T]) check(now time.Time) {
	m.stepping.Lock()
	defer m.stepping.Unlock()
	states := keyStates{}
	if staleSince := m.StaleSince(); staleSince.IsZero() {
		for key, declined := range m.declined {
			if !now.Before(declined.acceptAt) || hasExpired(m.entries[key].state, now) {
				states[key] = declined.state
			}
		}
	} else if now.Sub(staleSince) >= mirrorExpiresAfter {
		for key, entry := range m.entries {
			if hasExpired(entry.state, now) {
				states[key] = nil
			}
		}
	}
	for key := range states {
		delete(m.declined, key)
	}
	m.step(states, false)
}

// step applies the states at once, and then tells the listeners which of them differ. The caller must hold m.stepping.
func (m *Mirror[T]) step(states keyStates, isInSync bool) {
	var changes []MirrorChange[T]
	entries := make(map[string]*mirrorEntry[T], len(states))
	for _, key := range slices.Sorted(maps.Keys(states)) {
		old, state := m.entries[key], states[key]
		entry := &mirrorEntry[T]{state, MirrorChange[T]{Key: key}}
		if _, absent := stateFromProto(state).(*Absent); absent {
			if old != nil {
				entries[key], changes = nil, append(changes, entry.MirrorChange)
			}
			continue
		}
		entry.Value, entry.Found, entry.Err = m.bucket.resolve(key, stateFromProto(state))
		if entries[key] = entry; old == nil || !slices.EqualFunc(old.state.GetVersions(), state.GetVersions(), hasSameContent) {
			changes = append(changes, entry.MirrorChange)
		}
	}
	m.mu.Lock()
	for key, entry := range entries {
		if entry == nil || m.entries[key] == nil {
			m.order = nil
		}
		if m.entries[key] = entry; entry == nil {
			delete(m.entries, key)
		}
	}
	if isInSync && m.Err() == nil {
		m.staleSince = time.Time{}
	}
	listeners := slices.Clone(m.listeners)
	m.mu.Unlock()
	for _, listener := range listeners {
		if len(changes) > 0 {
			(*listener)(changes)
		}
	}
}

func hasSameContent(a, b *kindredv1.Version) bool {
	return proto.Equal(a.GetValue(), b.GetValue()) && proto.Equal(a.GetMerged(), b.GetMerged())
}

// isOlder reports whether a state without a revision was written before the one that the mirror holds.
func isOlder(state, held *kindredv1.GetResponse) bool {
	latest := func(state *kindredv1.GetResponse) (at time.Time) {
		for _, version := range state.GetVersions() {
			if written := timeOf(version.GetWrittenAt()); written.After(at) {
				at = written
			}
		}
		return at
	}
	return len(state.GetVersions()) > 0 && state.Revision == nil && latest(state).Before(latest(held))
}

func hasExpired(state *kindredv1.GetResponse, now time.Time) bool {
	return !slices.ContainsFunc(state.GetVersions(), func(v *kindredv1.Version) bool {
		return v.GetDeleted() == nil && (v.GetExpireTime() == nil || v.GetExpireTime().AsTime().After(now))
	})
}
