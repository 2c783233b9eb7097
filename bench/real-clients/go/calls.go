package main

import (
	"errors"
	"fmt"
	"iter"
	"log"
	"slices"
	"strconv"
	"sync"
	"time"

	kindred "github.com/kindred-db/kindred/clients/go"
	kv "github.com/kindred-db/kindred/clients/go/gen/kindred/v1"
)

// A call is one of those that ../../calls/call.ts describes.
type call struct {
	name, bucket, prefix, key string
	number, bytes             int
	value                     []byte
	start                     time.Time
}

const touchTTL, lockTTL = 24 * time.Hour, 10 * time.Second

func serveCalls(s store) {
	run := s.callLibrary
	if s.etcd != nil {
		run = s.callEtcd
	} else if s.nextConnection != nil {
		run = s.callStub
	}
	for {
		var c call
		if _, err := fmt.Scanln(&c.name, &c.bucket, &c.prefix, &c.number, &c.bytes); err != nil {
			return
		}
		c.key = c.keyAt(0)
		// A fill makes each value when it needs it, because all of them may not fit in memory.
		if c.name != "fill" {
			c.value = job{ValueBytes: c.bytes}.value()
		}
		c.start = time.Now()
		result, err := run(&c)
		if err != nil {
			log.Fatal(err)
		}
		fmt.Println(result, time.Since(c.start).Seconds()*1000)
	}
}

func (c *call) keyAt(at int) string { return fmt.Sprintf("%s%08d", c.prefix, at) }

func (c *call) memberAt(at int) string { return fmt.Sprintf("%d-%d", c.number, at) }

func (c *call) valueAt(at int) []byte {
	size := c.bytes / c.number
	if c.value == nil {
		return job{ValueBytes: size}.value()
	}
	return c.value[at*size : (at+1)*size]
}

func each[T any](count int, itemAt func(int) T) []T {
	items := make([]T, count)
	for at := range items {
		items[at] = itemAt(at)
	}
	return items
}

func sum[T any](items []T, figureOf func(T) int) (total int) {
	for _, item := range items {
		total += figureOf(item)
	}
	return total
}

func drain[T any](rows iter.Seq2[T, error], figureOf func(T) int) (total int, err error) {
	for row, err := range rows {
		if err != nil {
			return 0, err
		}
		total += figureOf(row)
	}
	return total, nil
}

func one[T any](T) int { return 1 }

func oneIf(condition bool, err error) (int, error) {
	if condition {
		return 1, err
	}
	return 0, err
}

func sizeOf(value []byte, _ bool, err error) (int, error) { return len(value), err }

func integer[T int64 | uint64](number T, err error) (int, error) { return int(number), err }

func entrySize(entry kindred.KeyValue[[]byte]) int { return len(entry.Value) }

func (s store) callLibrary(c *call) (int, error) {
	client := s.kindred
	typed := kindred.NewBucket[[]byte](client, c.bucket).WithCodec(kindred.BytesCodec())
	scan := []kindred.ScanOption{kindred.WithPrefix(c.prefix)}
	if c.number > 0 {
		scan = append(scan, kindred.WithLimit(c.number))
	}
	switch c.name {
	case "get":
		return sizeOf(typed.Get(ctx, c.key))
	case "has":
		return oneIf(typed.Has(ctx, c.key))
	case "put":
		return 1, typed.Put(ctx, c.key, c.value)
	case "delete":
		return 1, typed.Delete(ctx, c.key)
	case "take":
		return sizeOf(typed.Take(ctx, c.key))
	case "touch":
		return oneIf(typed.Touch(ctx, c.key, kindred.WithTTL(touchTTL)))
	case "update":
		return 1, errorOf(typed.Update(ctx, c.key, func([]byte, bool) ([]byte, error) { return c.value, nil }))
	case "put-if-absent":
		return oneIf(typed.PutIfAbsent(ctx, c.key, c.value))
	case "compare-and-set":
		result, err := client.CompareAndSet(ctx, c.bucket, c.key, kindred.IfRevision(uint64(c.number)), kindred.Value{Data: c.value})
		return oneIf(err == nil && result.Applied, err)
	case "get-many":
		values, err := typed.GetMany(ctx, each(c.number, c.keyAt))
		values = slices.DeleteFunc(values, func(value *[]byte) bool { return value == nil })
		return sum(values, func(value *[]byte) int { return len(*value) }), err
	case "get-together":
		snapshots, err := typed.GetTogether(ctx, each(c.number, c.keyAt)...)
		return sum(snapshots, func(snapshot kindred.Snapshot[[]byte]) int { return len(snapshot.Value) }), err
	case "put-many":
		return c.number, typed.PutMany(ctx, each(c.number, func(at int) kindred.KeyValue[[]byte] {
			return kindred.KeyValue[[]byte]{Key: c.keyAt(at), Value: c.valueAt(at)}
		}))
	case "delete-many":
		return c.number, typed.DeleteMany(ctx, each(c.number, c.keyAt))
	case "pipeline":
		pipeline := client.Pipeline()
		for _, put := range each(c.number, func(at int) *kindred.Future[*kindred.WriteResult] {
			return pipeline.Put(ctx, c.bucket, c.keyAt(at), kindred.Value{Data: c.valueAt(at)})
		}) {
			if _, err := put.Wait(ctx); err != nil {
				return 0, err
			}
		}
		return c.number, pipeline.Close()
	case "transact":
		transaction := typed.Transaction()
		for at := range c.number {
			transaction = transaction.Check(c.keyAt(at), kindred.IfAbsent())
		}
		return c.commitPuts(transaction)
	case "add":
		return integer(client.Counter(c.bucket, c.key).Add(ctx, 1))
	case "add-field":
		return integer(client.Counter(c.bucket, c.key, kindred.WithField("0")).Add(ctx, 1))
	case "add-members":
		return c.number, client.Set(c.bucket, c.key).Add(ctx, each(c.number, c.memberAt)...)
	case "members":
		members, err := client.Set(c.bucket, c.key).Members(ctx)
		return len(members), err
	case "assign":
		return 1, client.Register(c.bucket, c.key).Assign(ctx, kindred.Value{Data: c.value})
	case "lock":
		lock, err := client.Lock(ctx, c.bucket, c.prefix)
		if err != nil {
			return 0, err
		}
		attached := 0
		if c.number > 0 {
			attached, err = c.commitPuts(typed.Transaction().AttachTo(lock))
		}
		held, err := oneIf(lock.Held(), err)
		return held + attached, errors.Join(err, lock.Release())
	case "watch":
		changes := 0
		for event, err := range client.Watch(c.bucket, kindred.WithPrefix(c.prefix), kindred.WithIncludeCurrent()).All(ctx) {
			if _, isSynced := event.(*kindred.Synced); isSynced || err != nil {
				return changes, err
			}
			if _, isChange := event.(*kindred.KeyChange); isChange {
				changes++
			}
		}
		return 0, nil
	case "notify":
		for event, err := range typed.Watch(ctx, c.prefix) {
			if err == nil && event.Kind == kindred.EventSynced {
				c.start = time.Now()
				err = typed.Put(ctx, c.key, c.value)
			}
			if err != nil || event.Kind == kindred.EventPut {
				return len(event.Value), err
			}
		}
		return 0, nil
	case "mirror":
		mirror, err := typed.Mirror(ctx, c.prefix)
		if err != nil {
			return 0, err
		}
		defer mirror.Close()
		entries, err := mirror.Entries()
		return sum(entries, entrySize), err
	case "list":
		return drain(typed.List(ctx, c.prefix), entrySize)
	case "keys":
		return drain(client.Scan(c.bucket, scan...).All(ctx), one)
	case "values":
		return drain(client.ScanValues(c.bucket, scan...).All(ctx), one)
	case "folders":
		return drain(typed.Children(c.prefix).All(ctx), one)
	case "count":
		return integer(client.Count(ctx, c.bucket, scan...))
	case "delete-prefix":
		result, err := client.DeletePrefix(ctx, c.bucket, c.prefix)
		return int(result.Deleted), err
	case "history":
		history, err := typed.History(ctx, c.key)
		return sum(history.Entries, func(entry kindred.HistoryEntry[[]byte]) int { return len(entry.Value) }), err
	case "get-at":
		return sizeOf(typed.GetAt(ctx, c.key, kindred.AtVersion(strconv.Itoa(c.number))))
	case "revert":
		result, err := typed.Revert(ctx, c.key)
		return oneIf(result.Outcome == kindred.RevertRestored, err)
	case "revert-prefix":
		result, err := typed.RevertPrefix(ctx, c.prefix, time.UnixMilli(int64(c.number)))
		return int(result.Restored), err
	}
	return s.prepareOrCheck(c)
}

func (c *call) commitPuts(transaction *kindred.Transaction[[]byte]) (int, error) {
	for at := range c.number {
		transaction = transaction.Put(c.keyAt(at), c.valueAt(at))
	}
	result, err := transaction.Commit(ctx)
	return len(result.Revisions), err
}

func (s store) prepareOrCheck(c *call) (int, error) {
	switch c.name {
	case "fill":
		return c.inBatches(1, 64, func(batch []int) error { return s.put(c.bucket, c.keyAt(batch[0]), c.valueAt(batch[0])) })
	case "fill-fields":
		changes := each(c.number, func(at int) *kv.Change { return increment(strconv.Itoa(at)) })
		for batch := range slices.Chunk(changes, 100) {
			request := &kv.UpdateRequest{Key: c.stubKey(c.key), Changes: batch}
			if _, err := kv.NewKeyValueServiceClient(s.kindred.Conn()).Update(ctx, request); err != nil {
				return 0, err
			}
		}
		return c.number, nil
	case "revision", "expires":
		read, err := s.kindred.Get(ctx, c.bucket, c.key, kindred.WithoutData())
		found, exists := read.(*kindred.Found)
		if exists && c.name == "revision" {
			return int(found.Revision), nil
		}
		return oneIf(exists && !found.ExpireTime.IsZero(), err)
	case "register":
		value, err := s.kindred.Register(c.bucket, c.key).Value(ctx)
		if value == nil {
			return 0, err
		}
		return len(value.Data), err
	}
	return 0, errors.New("unknown call " + c.name)
}

// inBatches passes the indexes of the call's keys to send, and returns their number. Only a fill retries.
func (c *call) inBatches(batchKeys, callers int, send func(batch []int) error) (int, error) {
	batches := slices.Collect(slices.Chunk(each(c.number, func(at int) int { return at }), batchKeys))
	failures := make([]error, callers)
	var group sync.WaitGroup
	for caller := range callers {
		group.Go(func() {
			for at := caller; at < len(batches) && failures[caller] == nil; at += callers {
				// A write can time out on a busy machine.
				for range 3 {
					if failures[caller] = send(batches[at]); failures[caller] == nil || c.name != "fill" {
						break
					}
				}
			}
		})
	}
	group.Wait()
	return c.number, errors.Join(failures...)
}
