package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"slices"
	"time"

	kindred "github.com/kindred-db/kindred/clients/go"
)

// typedArguments holds the fields of a "typed" request. Other requests use the same names for different types.
type typedArguments struct {
	Bucket   string          `json:"bucket"`
	Method   string          `json:"method"`
	Action   string          `json:"action"`
	Resolver string          `json:"resolver"`
	Key      []byte          `json:"key"`
	Keys     [][]byte        `json:"keys"`
	Prefix   []byte          `json:"prefix"`
	Codec    string          `json:"codec"`
	Value    json.RawMessage `json:"value"`
	Entries  []typedEntry    `json:"entries"`
	Add      string          `json:"add"`
	TTLMs    *integer        `json:"ttlMs"`

	Start       []byte `json:"start"`
	End         []byte `json:"end"`
	Limit       int    `json:"limit"`
	Reverse     bool   `json:"reverse"`
	Ungrouped   bool   `json:"ungrouped"`
	ResumeToken string `json:"resumeToken"`
	At          *point `json:"at"`
}

type typedEntry struct {
	Key   []byte   `json:"key"`
	Value []string `json:"value"`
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
	switch a.Codec {
	case "bytes":
		return onKey(ctx, kindred.NewBucket[[]byte](client, a.Bucket).WithCodec(kindred.BytesCodec()), a)
	case "text":
		return onKey(ctx, kindred.NewBucket[string](client, a.Bucket).WithCodec(kindred.TextCodec()), a)
	case "any":
		return onKey(ctx, kindred.NewBucket[any](client, a.Bucket), a)
	}
	bucket := scopedBucket[[]string](client, a.Bucket, a.Ungrouped)
	if a.Resolver == "union" {
		bucket = bucket.WithResolver(func(sets [][]string) ([]string, error) {
			return slices.Compact(slices.Sorted(slices.Values(slices.Concat(sets...)))), nil
		})
	}
	key := string(a.Key)
	switch a.Method {
	case "order":
		return onOrder(ctx, client, a)
	case "move":
		return move(ctx, bucket, string(a.Keys[0]), string(a.Keys[1]))
	case "getMany":
		values, err := bucket.GetMany(ctx, a.keys())
		return object{"values": values}, err
	case "putMany":
		var entries []kindred.KeyValue[[]string]
		for _, entry := range a.Entries {
			entries = append(entries, kindred.KeyValue[[]string]{Key: string(entry.Key), Value: entry.Value})
		}
		return failedKeys(bucket.PutMany(ctx, entries, a.putOptions()...))
	case "deleteMany":
		return failedKeys(bucket.DeleteMany(ctx, a.keys()))
	case "touch":
		expiry := kindred.WithoutExpiry()
		if a.TTLMs != nil {
			expiry = kindred.WithTTL(milliseconds(*a.TTLMs))
		}
		applied, err := bucket.Touch(ctx, key, expiry)
		return object{"applied": applied}, err
	case "keys":
		keys, err := collect(bucket.Keys(ctx, string(a.Prefix)), func(key string) []byte { return []byte(key) })
		return object{"keys": keys}, err
	case "children":
		children, err := collect(bucket.Children(string(a.Prefix)).All(ctx), func(row kindred.Row) object {
			return object{"key": []byte(row.Key), "folder": row.IsFolder}
		})
		return object{"children": children}, err
	case "delete":
		return object{}, bucket.Delete(ctx, key)
	case "update":
		value, err := bucket.Update(ctx, key, func(items []string, _ bool) ([]string, error) { return append(items, a.Add), nil })
		return object{"value": value}, err
	case "list":
		bounds := request{Prefix: &a.Prefix, Start: &a.Start, End: &a.End, Limit: a.Limit, Reverse: a.Reverse, ResumeToken: a.ResumeToken}
		opts, err := bounds.scanOptions()
		if err != nil {
			return nil, err
		}
		scan := bucket.Scan(opts...)
		entries, err := collect(scan.All(ctx), entryOf)
		return object{"entries": entries, "resumeToken": scan.ResumeToken()}, err
	case "deletePrefix":
		deleted, err := bucket.DeletePrefix(ctx, string(a.Prefix))
		return object{"deleted": deleted}, err
	}
	return onKey(ctx, bucket, a)
}

// onKey runs the methods that work with every codec.
func onKey[T any](ctx context.Context, bucket *kindred.Bucket[T], a typedArguments) (any, error) {
	var value T
	if a.Value != nil {
		if err := json.Unmarshal(a.Value, &value); err != nil {
			return nil, err
		}
	}
	switch key := string(a.Key); a.Method {
	case "get":
		return valueOrNull(bucket.Get(ctx, key))
	case "take":
		return valueOrNull(bucket.Take(ctx, key))
	case "getAndTouch":
		return valueOrNull(bucket.GetAndTouch(ctx, key, kindred.WithTTL(milliseconds(*a.TTLMs))))
	case "getAt":
		return valueOrNull(bucket.GetAt(ctx, key, a.At.point()))
	case "has":
		found, err := bucket.Has(ctx, key)
		return object{"found": found}, err
	case "put":
		return object{}, bucket.Put(ctx, key, value, a.putOptions()...)
	case "putIfAbsent":
		applied, err := bucket.PutIfAbsent(ctx, key, value, a.putOptions()...)
		return object{"applied": applied}, err
	}
	return nil, fmt.Errorf("%w: typed method %q", errUnimplemented, a.Method)
}

func scopedBucket[T any](client *kindred.Client, name string, ungrouped bool) *kindred.Bucket[T] {
	if ungrouped {
		return kindred.NewBucket[T](client, name).WithoutGroups()
	}
	return kindred.NewBucket[T](client, name)
}

func valueOrNull[T any](value T, found bool, err error) (object, error) {
	if !found {
		return object{"value": nil}, err
	}
	return object{"value": value}, err
}

func entryOf[T any](entry kindred.KeyValue[T]) object {
	return object{"key": []byte(entry.Key), "value": entry.Value}
}

func (a typedArguments) keys() (keys []string) {
	for _, key := range a.Keys {
		keys = append(keys, string(key))
	}
	return keys
}

func (a typedArguments) putOptions() []kindred.PutOption {
	if a.TTLMs == nil {
		return nil
	}
	return []kindred.PutOption{kindred.WithTTL(milliseconds(*a.TTLMs))}
}

func failedKeys(err error) (any, error) {
	failed := []object{}
	many, ok := errors.AsType[*kindred.WriteManyError](err)
	if !ok {
		return object{"failed": failed}, err
	}
	for key, e := range many.Failed {
		failed = append(failed, object{"key": []byte(key), "outcome": e.Outcome.String()})
	}
	return object{"failed": failed}, nil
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
	created, err := client.EnsureBucketWithHistory(ctx, r.Bucket, settings, kindred.HistorySettings{Writes: r.History, Age: milliseconds(r.HistoryMs)})
	return object{"created": created}, err
}
