package main

import (
	"context"
	"slices"
	"sync"

	kindred "github.com/kindred-db/kindred/clients/go"
)

// mirrored holds a mirror and the changes that it has reported.
type mirrored struct {
	mirror  *kindred.Mirror[string]
	mu      sync.Mutex
	changes []object
}

func (t *testee) mirror(ctx context.Context, client *kindred.Client, r *request) (any, error) {
	mirror, err := kindred.NewBucket[string](client, r.Bucket).WithCodec(kindred.TextCodec()).Mirror(ctx, optional(r.Prefix))
	if err != nil {
		return nil, err
	}
	m := &mirrored{mirror: mirror, changes: []object{}}
	mirror.OnChange(func(changes []kindred.MirrorChange[string]) {
		m.mu.Lock()
		defer m.mu.Unlock()
		for _, change := range changes {
			o, _ := valueOrNull(change.Value, change.Found, nil)
			o["key"] = []byte(change.Key)
			m.changes = append(m.changes, o)
		}
	})
	t.mu.Lock()
	defer t.mu.Unlock()
	t.mirrors[r.Mirror] = m
	return object{}, nil
}

func (m *mirrored) execute(r *request) (any, error) {
	if r.Op == "leave" {
		m.mirror.Close()
		return object{}, nil
	}
	stale := !m.mirror.StaleSince().IsZero()
	all, err := m.mirror.Entries()
	report, entries := object{}, []object{}
	if r.Key != nil && err == nil {
		report, err = valueOrNull(m.mirror.Get(string(r.Key)))
	}
	for _, entry := range all {
		entries = append(entries, entryOf(entry))
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	report["entries"], report["changes"], report["stale"] = entries, slices.Clone(m.changes), stale
	return report, err
}
