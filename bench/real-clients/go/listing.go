package main

import (
	"errors"
	"fmt"
	"log"
	"slices"
	"sync"
	"time"

	kindred "github.com/kindred-db/kindred/clients/go"
	etcd "go.etcd.io/etcd/client/v3"
)

// serveListings runs the calls that ../../listing/listers.ts describes.
func serveListings(s store) {
	call := s.callKindred
	if s.etcd != nil {
		call = s.callEtcd
	}
	for {
		var name, bucket, prefix string
		var limit int
		if _, err := fmt.Scanln(&name, &bucket, &prefix, &limit); err != nil {
			return
		}
		start := time.Now()
		keys, err := call(name, bucket, prefix, limit)
		if err != nil {
			log.Fatal(err)
		}
		fmt.Println(keys, time.Since(start).Seconds()*1000)
	}
}

func (s store) callKindred(name, bucket, prefix string, limit int) (int, error) {
	options := []kindred.ScanOption{kindred.WithPrefix(prefix)}
	if limit > 0 {
		options = append(options, kindred.WithLimit(limit))
	}
	switch name {
	case "keys":
		return drain(s.kindred.Scan(bucket, options...))
	case "values":
		return drain(s.kindred.ScanValues(bucket, options...))
	case "count":
		keys, err := s.kindred.Count(ctx, bucket, options...)
		return int(keys), err
	case "delete":
		result, err := s.kindred.DeletePrefix(ctx, bucket, prefix)
		return int(result.Deleted), err
	}
	return limit, fillInBatches(prefix, limit, 1, 64, func(keys []string) error { return s.put(bucket, keys[0], listedValue()) })
}

func drain[T any](scan *kindred.Scan[T]) (rows int, err error) {
	for _, err = range scan.All(ctx) {
		rows++
	}
	return rows, err
}

func (s store) callEtcd(name, _, prefix string, limit int) (int, error) {
	options := []etcd.OpOption{etcd.WithPrefix(), etcd.WithLimit(int64(limit))}
	switch name {
	case "keys":
		options = append(options, etcd.WithKeysOnly())
	case "count":
		options = append(options, etcd.WithCountOnly())
	case "delete":
		response, err := s.etcd.Delete(ctx, prefix, etcd.WithPrefix())
		if err != nil {
			return 0, err
		}
		return int(response.Deleted), nil
	case "fill":
		return limit, fillInBatches(prefix, limit, 125, 4, func(keys []string) error {
			var puts []etcd.Op
			for _, key := range keys {
				puts = append(puts, etcd.OpPut(key, string(listedValue())))
			}
			return errorOf(s.etcd.Txn(ctx).Then(puts...).Commit())
		})
	}
	response, err := s.etcd.Get(ctx, prefix, options...)
	if err != nil {
		return 0, err
	}
	if name == "count" {
		return int(response.Count), nil
	}
	return len(response.Kvs), nil
}

func listedValue() []byte { return job{ValueBytes: 100}.value() }

func fillInBatches(prefix string, count, batchKeys, callers int, put func(keys []string) error) error {
	keys := make([]string, count)
	for n := range keys {
		keys[n] = fmt.Sprintf("%s%08d", prefix, n)
	}
	batches := slices.Collect(slices.Chunk(keys, batchKeys))
	failures := make([]error, callers)
	var group sync.WaitGroup
	for caller := range callers {
		group.Go(func() {
			for at := caller; at < len(batches) && failures[caller] == nil; at += callers {
				// A write can time out on a busy machine.
				for range 3 {
					if failures[caller] = put(batches[at]); failures[caller] == nil {
						break
					}
				}
			}
		})
	}
	group.Wait()
	return errors.Join(failures...)
}
