package main

import (
	"context"
	"encoding/json"
	"fmt"
	"math"
	"slices"
	"time"

	kindred "github.com/kindred-db/kindred/clients/go"
)

// typedArguments holds the fields of a "typed" request. Other requests use the same names for different types.
type typedArguments struct {
	Bucket   string   `json:"bucket"`
	Method   string   `json:"method"`
	Action   string   `json:"action"`
	Resolver string   `json:"resolver"`
	Key      []byte   `json:"key"`
	Keys     [][]byte `json:"keys"`
	Prefix   []byte   `json:"prefix"`
	Value    []string `json:"value"`
	Add      string   `json:"add"`
	TTLMs    *integer `json:"ttlMs"`
}

// parse decodes one line of standard input.
func (r *request) parse(line []byte) error {
	// Unmarshal fills in the fields that it can, so Op is set even if another field has the wrong type.
	if err := json.Unmarshal(line, r); r.Op != "typed" {
		return err
	}
	return json.Unmarshal(line, &r.typed)
}

func typed(ctx context.Context, client *kindred.Client, a typedArguments) (any, error) {
	bucket := kindred.NewBucket[[]string](client, a.Bucket)
	if a.Resolver == "union" {
		bucket = bucket.WithResolver(func(sets [][]string) ([]string, error) {
			return slices.Compact(slices.Sorted(slices.Values(slices.Concat(sets...)))), nil
		})
	}
	key := string(a.Key)
	switch a.Method {
	case "order":
		return onOrder(ctx, client, a)
	case "get":
		value, _, err := bucket.Get(ctx, key)
		return object{"value": value}, err
	case "move":
		return move(ctx, bucket, string(a.Keys[0]), string(a.Keys[1]))
	case "getMany":
		var keys []string
		for _, key := range a.Keys {
			keys = append(keys, string(key))
		}
		values, err := bucket.GetMany(ctx, keys)
		return object{"values": values}, err
	case "put":
		var opts []kindred.PutOption
		if a.TTLMs != nil {
			opts = append(opts, kindred.WithTTL(milliseconds(*a.TTLMs)))
		}
		return object{}, bucket.Put(ctx, key, a.Value, opts...)
	case "delete":
		return object{}, bucket.Delete(ctx, key)
	case "update":
		value, err := bucket.Update(ctx, key, func(items []string, _ bool) ([]string, error) { return append(items, a.Add), nil })
		return object{"value": value}, err
	case "list":
		entries := []object{}
		for entry, err := range bucket.List(ctx, string(a.Prefix)) {
			if err != nil {
				return nil, err
			}
			entries = append(entries, object{"key": []byte(entry.Key), "value": entry.Value})
		}
		return object{"entries": entries}, nil
	case "deletePrefix":
		deleted, err := bucket.DeletePrefix(ctx, string(a.Prefix))
		return object{"deleted": deleted}, err
	}
	return nil, fmt.Errorf("%w: typed method %q", errUnimplemented, a.Method)
}

type order struct {
	ID     int64          `json:"id"`
	Paid   bool           `json:"paid"`
	Note   string         `json:"note"`
	Price  float64        `json:"price"`
	Coupon *string        `json:"coupon"`
	Tags   []string       `json:"tags"`
	Counts map[string]int `json:"counts"`
	Items  []orderItem    `json:"items"`
}

type orderItem struct {
	Name string `json:"name"`
}

type record struct {
	Time     time.Time     `json:"time"`
	Instant  time.Time     `json:"instant"`
	Zoned    time.Time     `json:"zoned"`
	Date     *time.Time    `json:"date"`
	Local    string        `json:"local"`
	Duration time.Duration `json:"duration"`
	Bytes    []byte        `json:"bytes"`
	Integer  int64         `json:"integer"`
	Floats   []float64     `json:"floats"`
	Text     *string       `json:"text"`
	Untyped  any           `json:"untyped"`
	Children []record      `json:"children"`
}

func copyRecord(ctx context.Context, records *kindred.Bucket[record], key string) (any, error) {
	read, err := records.Update(ctx, key, func(r record, _ bool) (record, error) { return r, nil })
	if err != nil {
		return nil, err
	}
	return object{}, records.Put(ctx, key, read)
}

func onOrder(ctx context.Context, client *kindred.Client, a typedArguments) (any, error) {
	orders := kindred.NewBucket[order](client, a.Bucket).WithResolver(func(all []order) (merged order, _ error) {
		for _, next := range all {
			next.Items = append(merged.Items, next.Items...)
			merged = next
		}
		return merged, nil
	})
	switch a.Action {
	case "copy":
		return copyRecord(ctx, kindred.NewBucket[record](client, a.Bucket), string(a.Key))
	case "put", "putNaN":
		sample := order{1234567890123456789, false, "<é😀>", 0.1, nil, []string{}, map[string]int{"a": 1}, []orderItem{{"tea"}}}
		if a.Action == "putNaN" {
			sample.Price = math.NaN()
		}
		return object{}, orders.Put(ctx, string(a.Key), sample)
	case "list":
		keys, failures := []string{}, 0
		for entry, err := range orders.List(ctx, "") {
			if err != nil {
				failures++
			} else {
				keys = append(keys, entry.Key)
			}
		}
		return object{"keys": keys, "errors": failures}, nil
	}
	updated, err := orders.Update(ctx, string(a.Key), func(o order, _ bool) (order, error) {
		if a.Action == "pay" {
			o.Paid, o.Items = true, append(o.Items, orderItem{"receipt"})
		} else {
			o.Items[0].Name = "coffee"
		}
		return o, nil
	})
	return object{"id": fmt.Sprint(updated.ID)}, err
}

func ensureBucket(ctx context.Context, client *kindred.Client, r *request) (_ any, err error) {
	settings := kindred.BucketSettings{DefaultTTL: milliseconds(r.DefaultTTLMs)}
	if r.ConflictPolicy != "" {
		settings.ConflictPolicy, err = named(r.ConflictPolicy, kindred.PolicySiblings, kindred.PolicyLastWriteWins, kindred.PolicyLinearizable)
		if err != nil {
			return nil, err
		}
	}
	created, err := client.EnsureBucket(ctx, r.Bucket, settings)
	return object{"created": created}, err
}
