package main

import (
	"context"
	"fmt"
	"sync"

	kindred "github.com/kindred-db/kindred/clients/go"
)

var exactCounters sync.Map

// merge updates or reads a CRDT.
func merge(client *kindred.Client, r *request) (work, error) {
	read, err := r.Read.options()
	if err != nil {
		return nil, err
	}
	write, err := r.Write.options()
	if err != nil {
		return nil, err
	}
	opts := []kindred.DataTypeOption{kindred.WithField(r.Path...)}
	for _, opt := range write {
		opts = append(opts, opt)
	}
	if r.TTLMs != nil {
		opts = append(opts, kindred.WithInitialTTL(milliseconds(*r.TTLMs)))
	}
	bucket, key := r.Bucket, string(r.Key)
	switch r.Type {
	case "counter":
		counter := client.Counter(bucket, key, opts...)
		if r.Exact {
			// Reuse the Counter, because the stored counter keeps state for each writer.
			name := [3]string{r.Client, bucket, key}
			known, _ := exactCounters.LoadOrStore(name, client.Counter(bucket, key, kindred.WithExactCount()))
			counter = known.(*kindred.Counter)
		}
		return func(ctx context.Context) (any, error) {
			if r.RequestID != nil {
				return rendered(numberOf)(counter.AddOnce(ctx, int64(*r.Number), kindred.RequestID(r.RequestID)))
			}
			if r.Number != nil {
				return rendered(numberOf)(counter.Add(ctx, int64(*r.Number)))
			}
			if r.WithExpiry {
				return rendered(readingOf)(counter.Read(ctx, read...))
			}
			return rendered(numberOf)(counter.Value(ctx, read...))
		}, nil
	case "maximum":
		return extremum(client.Maximum(bucket, key, opts...), r.Number, read), nil
	case "minimum":
		return extremum(client.Minimum(bucket, key, opts...), r.Number, read), nil
	case "set":
		return set(client.Set(bucket, key, opts...), r, read), nil
	case "flag":
		return flag(client.Flag(bucket, key, opts...), r.Enable, read), nil
	case "register":
		return register(client.Register(bucket, key, opts...), r, read), nil
	}
	return nil, fmt.Errorf("%w: type %q", errUnimplemented, r.Type)
}

func numberOf(n int64) object { return object{"value": decimal(n)} }

func readingOf(reading kindred.CounterReading) object {
	o := numberOf(reading.Value)
	if !reading.ExpireTime.IsZero() {
		o["expireTimeMs"] = decimal(reading.ExpireTime.UnixMilli())
	}
	return o
}

func extremum(extremum *kindred.Extremum, offered *integer, read []kindred.ReadOption) work {
	return func(ctx context.Context) (any, error) {
		if offered != nil {
			return rendered(numberOf)(extremum.Offer(ctx, int64(*offered)))
		}
		n, ok, err := extremum.Value(ctx, read...)
		if !ok {
			return object{}, err
		}
		return numberOf(n), nil
	}
}

func set(set *kindred.Set, r *request, read []kindred.ReadOption) work {
	return func(ctx context.Context) (any, error) {
		switch {
		case r.Add != nil:
			return object{}, set.Add(ctx, r.Add...)
		case r.Remove != nil:
			return object{}, set.Remove(ctx, r.Remove...)
		}
		return rendered(func(members []string) object { return object{"value": members} })(set.Members(ctx, read...))
	}
}

func flag(flag *kindred.Flag, enable *bool, read []kindred.ReadOption) work {
	return func(ctx context.Context) (any, error) {
		switch {
		case enable == nil:
			return rendered(func(on bool) object { return object{"value": on} })(flag.Enabled(ctx, read...))
		case *enable:
			return object{}, flag.Enable(ctx)
		default:
			return object{}, flag.Disable(ctx)
		}
	}
}

func register(register *kindred.Register, r *request, read []kindred.ReadOption) work {
	return func(ctx context.Context) (any, error) {
		if r.Value != nil {
			return object{}, register.Assign(ctx, r.putValue())
		}
		return rendered(func(value *kindred.Value) object {
			if value == nil {
				return object{}
			}
			return object{"value": valueOf(*value)}
		})(register.Value(ctx, read...))
	}
}
