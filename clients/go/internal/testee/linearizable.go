package main

import (
	"context"
	"fmt"

	kindred "github.com/kindred-db/kindred/clients/go"
)

type condition struct {
	Absent   bool     `json:"absent"`
	Present  bool     `json:"present"`
	Revision *integer `json:"revision"`
	Data     *[]byte  `json:"data"`
}

func (c *condition) condition() kindred.Condition {
	switch {
	case c == nil:
		return kindred.Condition{}
	case c.Absent:
		return kindred.IfAbsent()
	case c.Present:
		return kindred.IfPresent()
	case c.Revision != nil:
		return kindred.IfRevision(uint64(*c.Revision))
	default:
		return kindred.IfData(*c.Data)
	}
}

func compareAndSet(client *kindred.Client, r *request) (work, error) {
	opts, err := r.putOptions()
	if r.ReturnCurrent {
		opts = append(opts, kindred.WithCurrent())
	}
	return func(ctx context.Context) (any, error) {
		if r.Condition.Absent {
			return rendered(compareResultOf)(client.PutIfAbsent(ctx, r.Bucket, string(r.Key), r.putValue(), opts...))
		}
		return rendered(compareResultOf)(
			client.CompareAndSet(ctx, r.Bucket, string(r.Key), r.Condition.condition(), r.putValue(), opts...))
	}, err
}

func compareAndDelete(client *kindred.Client, r *request) (work, error) {
	opts, err := r.deleteOptions()
	if r.ReturnCurrent {
		opts = append(opts, kindred.WithCurrent())
	}
	return func(ctx context.Context) (any, error) {
		return rendered(compareResultOf)(client.CompareAndDelete(ctx, r.Bucket, string(r.Key), r.Condition.condition(), opts...))
	}, err
}

func compareResultOf(r *kindred.CompareResult) object {
	if r.Applied {
		o := writeResultOf(&r.WriteResult)
		o["applied"] = true
		return o
	}
	o := object{
		"applied": false, "outcome": r.Outcome.String(), "context": r.Context.String(), "revision": decimal(r.Revision),
	}
	if r.Current != nil {
		o["current"] = getResultOf(r.Current)
	}
	return o
}

func (t *testee) lock(ctx context.Context, client *kindred.Client, r *request) (any, error) {
	var opts []kindred.LockOption
	if r.TTLMs != nil {
		opts = append(opts, kindred.WithLockTTL(milliseconds(*r.TTLMs)))
	}
	if r.WaitMs != nil {
		opts = append(opts, kindred.WithLockWait(milliseconds(*r.WaitMs)))
	}
	if r.Holder != "" {
		opts = append(opts, kindred.WithHolder(r.Holder))
	}
	if r.Renew != nil && !*r.Renew {
		opts = append(opts, kindred.WithoutRenewal())
	}
	lock, err := client.Lock(ctx, r.Bucket, string(r.Key), opts...)
	if err != nil {
		return nil, err
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.locks[r.Lock] = lock
	return object{"token": decimal(lock.Token())}, nil
}

func withLock(ctx context.Context, lock *kindred.Lock, r *request) (any, error) {
	switch r.Op {
	case "attach":
		return object{}, lock.Put(ctx, string(r.Key), r.putValue())
	case "unlock":
		return object{}, lock.Release()
	case "held":
		return object{"held": lock.Held()}, nil
	case "lost": // Responds when the holder learns that the lock is lost.
		<-lock.Done()
		return object{}, nil
	}
	return nil, fmt.Errorf("%w: %q", errUnimplemented, r.Op)
}
