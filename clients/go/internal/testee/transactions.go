package main

import (
	"context"

	kindred "github.com/kindred-db/kindred/clients/go"
)

func transact(ctx context.Context, client *kindred.Client, lock *kindred.Lock, r *request) (any, error) {
	t := client.Transaction(r.Bucket)
	if lock != nil {
		t.AttachTo(lock)
	}
	for _, a := range r.Actions {
		switch key := string(a.Key); a.Op {
		case "check":
			t.Check(key, a.Condition.condition())
		case "atLeast":
			t.CheckAtLeast(key, int64(*a.Number), a.Path...)
		case "atMost":
			t.CheckAtMost(key, int64(*a.Number), a.Path...)
		case "put":
			if a.TTLMs == nil {
				t.Put(key, a.putValue())
			} else {
				t.Put(key, a.putValue(), kindred.WithTTL(milliseconds(*a.TTLMs)))
			}
		case "delete":
			t.Delete(key)
		case "add":
			if a.TTLMs == nil {
				t.Add(key, int64(*a.Number), a.Path...)
			} else {
				t.AddWithTTL(key, int64(*a.Number), milliseconds(*a.TTLMs), a.Path...)
			}
		case "within":
			t.Within(a.Bucket)
		}
	}
	opts, err := r.Write.options()
	if err != nil {
		return nil, err
	}
	result, err := t.Commit(ctx, opts...)
	counts := []string{}
	for _, count := range result.Counts {
		counts = append(counts, decimal(count.Count))
	}
	return object{"counts": counts, "applied": result.Applied, "failedCheck": result.FailedCheck, "revisions": result.Revisions, "replayed": result.Replayed}, err
}

func getTogether(ctx context.Context, client *kindred.Client, r *request) (any, error) {
	var keys []string
	for _, key := range r.Keys {
		keys = append(keys, string(key.Key))
	}
	states, err := client.GetTogether(ctx, r.Bucket, keys...)
	var results []object
	for _, state := range states {
		if merged, ok := state.(*kindred.Merged); ok {
			results = append(results, object{"count": decimal(merged.Value.GetCount())})
		} else {
			results = append(results, getResultOf(state))
		}
	}
	return object{"results": results}, err
}

func move(ctx context.Context, bucket *kindred.Bucket[[]string], from, to string) (any, error) {
	read, err := bucket.GetTogether(ctx, from, to)
	if err != nil {
		return nil, err
	}
	t := bucket.Transaction().Check(from, read[0].Unchanged).Check(to, read[1].Unchanged).Delete(from).Put(to, read[0].Value)
	first, err := t.Commit(ctx)
	if err != nil {
		return nil, err
	}
	second, err := t.Commit(ctx)
	return object{"applied": []bool{first.Applied, second.Applied}}, err
}
