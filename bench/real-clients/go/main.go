// Command load sends load through the Go client of Kindred or etcd. ../typescript/main.ts describes the protocol.
package main

import (
	"context"
	"crypto/rand"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	kindred "github.com/kindred-db/kindred/clients/go"
	etcd "go.etcd.io/etcd/client/v3"
)

type job struct {
	Bucket, KeysPath, KeyPrefix                           string
	Callers, PerSecond, PutPercent, ValueBytes, Quantiles int
	Seconds                                               float64
}

type result struct {
	Calls       int       `json:"calls"`
	Seconds     float64   `json:"seconds"`
	P50Ms       float64   `json:"p50Ms"`
	P99Ms       float64   `json:"p99Ms"`
	CPUMicros   int64     `json:"cpuMicros"`
	Failures    int       `json:"failures"`
	FirstError  string    `json:"firstError"`
	QuantilesMs []float64 `json:"quantilesMs,omitempty"`
}

type store struct {
	put func(bucket, key string, value []byte) error
	get func(bucket, key string) (found bool, err error)
}

var ctx = context.Background()

func main() {
	s, err := connect(os.Args[1], strings.Split(os.Args[2], ","))
	if err != nil {
		log.Fatal(err)
	}
	for jobs := json.NewDecoder(os.Stdin); ; {
		var j job
		if err := jobs.Decode(&j); err == io.EOF {
			return
		} else if err != nil {
			log.Fatal(err)
		}
		keys, err := os.ReadFile(j.KeysPath)
		if err != nil {
			log.Fatal(err)
		}
		if err := json.NewEncoder(os.Stdout).Encode(run(s, j, keys)); err != nil {
			log.Fatal(err)
		}
	}
}

func connect(name string, endpoints []string) (store, error) {
	if name == "etcd" {
		client, err := etcd.New(etcd.Config{Endpoints: endpoints})
		return store{
			func(_, key string, value []byte) error { _, err := client.Put(ctx, key, string(value)); return err },
			func(_, key string) (bool, error) {
				response, err := client.Get(ctx, key)
				return err == nil && len(response.Kvs) > 0, err
			},
		}, err
	}
	var options []kindred.Option
	if name == "kindred-routed" {
		options = append(options, kindred.WithDirectRouting())
	}
	client, err := kindred.NewClient(endpoints, options...)
	if err != nil {
		return store{}, err
	}
	if name == "kindred-pipeline" {
		pipeline := client.Pipeline()
		return store{
			func(bucket, key string, value []byte) error {
				_, err := pipeline.Put(ctx, bucket, key, kindred.Value{Data: value}).Wait(ctx)
				return err
			},
			func(bucket, key string) (bool, error) { return found(pipeline.Get(ctx, bucket, key).Wait(ctx)) },
		}, nil
	}
	return store{
		func(bucket, key string, value []byte) error {
			_, err := client.Put(ctx, bucket, key, kindred.Value{Data: value})
			return err
		},
		func(bucket, key string) (bool, error) { return found(client.Get(ctx, bucket, key)) },
	}, nil
}

func found(read kindred.GetResult, err error) (bool, error) {
	_, absent := read.(*kindred.Absent)
	return !absent, err
}

// call makes the job's call number n.
func call(s store, j job, keys []byte, n int) error {
	key := fmt.Sprintf("%s%08d", j.KeyPrefix, binary.LittleEndian.Uint32(keys[n*4%len(keys):]))
	if n*j.PutPercent%100 < j.PutPercent {
		value := make([]byte, j.ValueBytes)
		rand.Read(value)
		return s.put(j.Bucket, key, value)
	}
	exists, err := s.get(j.Bucket, key)
	if err == nil && !exists {
		return errors.New(key + " was not found")
	}
	return err
}

func run(s store, j job, keys []byte) (r result) {
	var mu sync.Mutex
	var times []time.Duration
	var next atomic.Int64
	var group sync.WaitGroup
	timed := func(from time.Time) {
		err := call(s, j, keys, int(next.Add(1)-1))
		took := time.Since(from)
		mu.Lock()
		defer mu.Unlock()
		if err == nil {
			times = append(times, took)
		} else if r.Failures++; r.Failures == 1 {
			r.FirstError = err.Error()
		}
	}
	length := time.Duration(j.Seconds * float64(time.Second))
	start, cpu := time.Now(), cpuMicros()
	for due := start; j.PerSecond > 0 && due.Sub(start) < length; due = due.Add(time.Second / time.Duration(j.PerSecond)) {
		time.Sleep(time.Until(due))
		group.Go(func() { timed(due) })
	}
	for range j.Callers {
		group.Go(func() {
			for time.Since(start) < length {
				timed(time.Now())
			}
		})
	}
	group.Wait()
	r.Calls, r.Seconds, r.CPUMicros = len(times), time.Since(start).Seconds(), cpuMicros()-cpu
	if r.Calls > 0 {
		slices.Sort(times)
		r.P50Ms, r.P99Ms = float64(times[r.Calls/2])/1e6, float64(times[r.Calls*99/100])/1e6
		for i := range j.Quantiles {
			r.QuantilesMs = append(r.QuantilesMs, float64(times[r.Calls*(2*i+1)/(2*j.Quantiles)])/1e6)
		}
	}
	return r
}

func cpuMicros() int64 {
	var usage syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &usage); err != nil {
		log.Fatal(err)
	}
	return (usage.Utime.Nano() + usage.Stime.Nano()) / 1000
}
