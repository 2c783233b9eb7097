package main

import (
	"context"
	"encoding/base64"
	"fmt"
	"iter"
	"math"
	"sync"

	kindred "github.com/kindred-db/kindred/clients/go"
)

// An iteration is an open scan or watch that the runner reads from on demand.
type iteration struct {
	next  func() (object, error, bool)
	stop  func()
	token func() string
	watch *kindred.Watch
	// yielded holds all items yielded so far.
	yielded []object
}

func begin(client *kindred.Client, r *request) (*iteration, error) {
	if r.Op == "watch" {
		watch := client.Watch(r.Bucket, r.watchOptions()...)
		events := newIteration(watch.All(context.Background()), eventOf, watch.ResumeToken)
		events.watch = watch
		return events, nil
	}
	opts, err := r.scanOptions()
	if err != nil {
		return nil, err
	}
	if r.Values {
		scan := client.ScanValues(r.Bucket, opts...)
		entry := func(e kindred.Entry) object { return inGroup(e.Group, stateOf(e.Key, e.State)) }
		return newIteration(scan.All(context.Background()), entry, scan.ResumeToken), nil
	}
	if r.Delimiter != nil || optional(r.Prefix)+optional(r.Start)+optional(r.End) == "" {
		// Only rows can name a key's group.
		scan := client.ScanRows(r.Bucket, opts...)
		return newIteration(scan.All(context.Background()), rowOf, scan.ResumeToken), nil
	}
	scan := client.Scan(r.Bucket, opts...)
	return newIteration(scan.All(context.Background()), keyOf, scan.ResumeToken), nil
}

func newIteration[T any](items iter.Seq2[T, error], render func(T) object, token func() string) *iteration {
	next, stop := iter.Pull2(items)
	return &iteration{
		next: func() (object, error, bool) {
			item, err, ok := next()
			if err != nil || !ok {
				return nil, err, ok
			}
			return render(item), nil, true
		},
		stop:    stop,
		token:   token,
		yielded: []object{},
	}
}

func (i *iteration) execute(r *request) (any, error) {
	if r.Op == "leave" {
		i.stop()
		return object{}, nil
	}
	if r.Op == "connected" {
		return object{"connected": i.watch.DisconnectedSince().IsZero()}, nil
	}
	count := math.MaxInt
	if r.Count != nil {
		count = *r.Count
	}
	isDone := false
	for taken := 0; taken < count && !isDone; taken++ {
		item, err, ok := i.next()
		if err != nil {
			return nil, err
		}
		if isDone = !ok; ok {
			i.yielded = append(i.yielded, item)
		}
	}
	return object{"items": i.yielded, "isDone": isDone, "resumeToken": i.token()}, nil
}

func (r *request) rangeOptions() []kindred.RangeOption {
	var opts []kindred.RangeOption
	if r.Prefix != nil {
		opts = append(opts, kindred.WithPrefix(string(*r.Prefix)))
	}
	if r.Start != nil {
		opts = append(opts, kindred.WithStart(string(*r.Start)))
	}
	if r.End != nil {
		opts = append(opts, kindred.WithEnd(string(*r.End)))
	}
	if r.Ungrouped {
		opts = append(opts, kindred.WithoutGroups())
	}
	return append(opts, kindred.WithResumeToken(r.ResumeToken))
}

func (r *request) scanOptions() ([]kindred.ScanOption, error) {
	var opts []kindred.ScanOption
	for _, opt := range r.rangeOptions() {
		opts = append(opts, opt)
	}
	if r.Limit > 0 {
		opts = append(opts, kindred.WithLimit(r.Limit))
	}
	if r.Delimiter != nil {
		opts = append(opts, kindred.WithDelimiter(*r.Delimiter))
	}
	if r.Reverse {
		opts = append(opts, kindred.WithReverse())
	}
	read, err := r.Read.options()
	for _, opt := range read {
		opts = append(opts, opt)
	}
	return opts, err
}

func (r *request) watchOptions() []kindred.WatchOption {
	var opts []kindred.WatchOption
	for _, opt := range r.rangeOptions() {
		opts = append(opts, opt)
	}
	if r.Key != nil {
		opts = append(opts, kindred.WithKey(string(r.Key)))
	}
	if r.ReportExpiry {
		opts = append(opts, kindred.WithReportExpiry())
	}
	if r.IncludeCurrent {
		opts = append(opts, kindred.WithIncludeCurrent())
	}
	return opts
}

func eventOf(event kindred.WatchEvent) object {
	switch e := event.(type) {
	case *kindred.KeyChange:
		o := inGroup(e.Group, stateOf(e.Key, e.State))
		o["kind"] = "change"
		return o
	case *kindred.Gap:
		return object{"kind": "gap"}
	default:
		return object{"kind": "synced"}
	}
}

func stateOf(key string, state kindred.GetResult) object {
	o := object{"state": "MERGED"}
	if _, merged := state.(*kindred.Merged); !merged {
		o = getResultOf(state)
	}
	o["key"] = keyOf(key)["key"]
	return o
}

func inGroup(group string, o object) object {
	if group != "" {
		o["group"] = group
	}
	return o
}

func rowOf(row kindred.Row) object {
	o := inGroup(row.Group, keyOf(row.Key))
	if row.IsFolder {
		o["folder"] = true
	}
	return o
}

func optional(bytes *[]byte) string {
	if bytes == nil {
		return ""
	}
	return string(*bytes)
}

// collect renders all items of a scan.
func collect[T, R any](items iter.Seq2[T, error], render func(T) R) ([]R, error) {
	all := []R{}
	for item, err := range items {
		if err != nil {
			return nil, err
		}
		all = append(all, render(item))
	}
	return all, nil
}

func keyOf(key string) object {
	return object{"key": base64.StdEncoding.EncodeToString([]byte(key))}
}

// holdWatches returns when all of the watches have started. They end when the client is closed.
func holdWatches(client *kindred.Client, r *request) (any, error) {
	started := make(chan error, *r.Count)
	for i := range *r.Count {
		go func() {
			var first sync.Once
			key := kindred.WithKey(fmt.Sprint(string(*r.Prefix), i))
			for _, err := range client.Watch(r.Bucket, key).All(context.Background()) {
				first.Do(func() { started <- err })
			}
		}()
	}
	for range *r.Count {
		if err := <-started; err != nil {
			return nil, err
		}
	}
	return object{}, nil
}
