package main

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"

	kindred "github.com/kindred-db/kindred/clients/go"
)

// An adder increments an exact counter in a loop. If the runner requested each increment separately, the requests would
// take longer than the increments.
type adder struct {
	acknowledged, unknown atomic.Int64

	over  atomic.Bool
	ended sync.WaitGroup
}

func beginAdding(client *kindred.Client, r *request) *adder {
	counter := client.Counter(r.Bucket, string(r.Key), kindred.WithExactCount())
	a := new(adder)
	for range r.InProgress {
		a.ended.Go(func() {
			for !a.over.Load() {
				_, err := counter.Add(context.Background(), 1)
				a.count(err)
			}
		})
	}
	return a
}

func (a *adder) count(err error) {
	var failed *kindred.Error
	switch {
	case err == nil, errors.As(err, &failed) && failed.Outcome == kindred.OutcomeNone: // Applied, but the value could not be read.
		a.acknowledged.Add(1)
	case failed.Outcome == kindred.OutcomeUnknown:
		a.unknown.Add(1)
	}
}

// end stops the adder and waits for its in-flight additions.
func (a *adder) end(context.Context) (any, error) {
	a.over.Store(true)
	a.ended.Wait()
	return object{"acknowledged": decimal(a.acknowledged.Load()), "unknown": decimal(a.unknown.Load())}, nil
}
