package main

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"

	kindred "github.com/kindred-db/kindred/clients/go"
)

func burst(ctx context.Context, client *kindred.Client, r *request) object {
	var succeeded, notApplied, unknown atomic.Int64
	var puts sync.WaitGroup
	value := kindred.Value{Data: make([]byte, r.ValueBytes)}
	for i := range *r.Count {
		puts.Go(func() {
			switch _, err := client.Put(ctx, r.Bucket, fmt.Sprint(optional(r.Prefix), i), value); {
			case err == nil:
				succeeded.Add(1)
			case errors.Is(err, kindred.ErrOutcomeUnknown):
				unknown.Add(1)
			default:
				notApplied.Add(1)
			}
		})
	}
	puts.Wait()
	return object{"succeeded": succeeded.Load(), "notApplied": notApplied.Load(), "unknown": unknown.Load()}
}
