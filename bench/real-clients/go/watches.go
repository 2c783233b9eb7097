package main

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"io"
	"log"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	kindred "github.com/kindred-db/kindred/clients/go"
	etcd "go.etcd.io/etcd/client/v3"
)

// A watchJob is one step of `bench watches`. ../watch-program.ts describes the fields.
type watchJob struct {
	Step, Bucket, Prefix                      string
	Count, Prefixes, ValueBytes, LeaseSeconds int
	Current                                   bool
	Seconds                                   float64
}

type watchResult struct {
	Seconds    float64 `json:"seconds"`
	Behind     int     `json:"behind"`
	Events     int     `json:"events"`
	P50Ms      float64 `json:"p50Ms"`
	P99Ms      float64 `json:"p99Ms"`
	Gaps       int64   `json:"gaps"`
	LostLeases int64   `json:"lostLeases"`
	Failures   int     `json:"failures"`
	FirstError string  `json:"firstError"`
}

const (
	watchesPerClient = 90
	openingMax       = 2000
	// Services start a tenth at a time, as in a rolling deployment.
	startingServicesMax = 200
)

// A crowd is a set of watchers. Each event's value starts with the time at which its put began.
type crowd struct {
	name      string
	endpoints []string
	writer    store
	job       watchJob
	// The latest time that each watcher has received.
	seen             []atomic.Int64
	gaps, lostLeases atomic.Int64

	mu     sync.Mutex
	delays []time.Duration
	result watchResult
}

func serveWatchJobs(name string, endpoints []string) {
	c := &crowd{name: name, endpoints: endpoints}
	c.writer = c.connect()
	for jobs := json.NewDecoder(os.Stdin); ; {
		var j watchJob
		if err := jobs.Decode(&j); err == io.EOF {
			return
		} else if err != nil {
			log.Fatal(err)
		}
		start, behind := time.Now(), 0
		switch j.Step {
		case "open":
			c.open(j)
		case "events":
			c.events(j)
		case "reach":
			behind = c.reach(j)
		case "puts":
			c.puts(j)
		default:
			log.Fatalf("unknown step %q", j.Step)
		}
		c.mu.Lock()
		r, delays := c.result, c.delays
		c.result, c.delays = watchResult{}, nil
		c.mu.Unlock()
		r.Seconds, r.Behind, r.Events = time.Since(start).Seconds(), behind, len(delays)
		r.Gaps, r.LostLeases = c.gaps.Load(), c.lostLeases.Load()
		if slices.Sort(delays); len(delays) > 0 {
			r.P50Ms, r.P99Ms = float64(delays[len(delays)/2])/1e6, float64(delays[len(delays)*99/100])/1e6
		}
		if err := json.NewEncoder(os.Stdout).Encode(r); err != nil {
			log.Fatal(err)
		}
	}
}

func (c *crowd) connect() store {
	s, err := connect(c.name, c.endpoints)
	if err != nil {
		log.Fatal(err)
	}
	return s
}

func (c *crowd) check(err error) bool {
	if err == nil {
		return true
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.result.Failures++; c.result.Failures == 1 {
		c.result.FirstError = err.Error()
	}
	return false
}

func (c *crowd) prefix(n int) string { return fmt.Sprintf("%s%d/", c.job.Prefix, n%c.job.Prefixes) }

// open returns when every watch has synced or failed.
func (c *crowd) open(j watchJob) {
	c.job, c.seen = j, make([]atomic.Int64, j.Count)
	clients := make([]store, (j.Count+watchesPerClient-1)/watchesPerClient)
	for n := range clients {
		clients[n] = c.connect()
	}
	each := func(concurrency int, task func(s store, n int)) {
		var group sync.WaitGroup
		slots := make(chan struct{}, concurrency)
		for n := range j.Count {
			slots <- struct{}{}
			group.Go(func() { task(clients[n/watchesPerClient], n); <-slots })
		}
		group.Wait()
	}
	opening := openingMax
	if j.LeaseSeconds > 0 {
		opening = startingServicesMax
		each(16, func(s store, n int) { c.check(c.register(s, n)) })
	}
	each(opening, func(s store, n int) {
		synced := make(chan struct{})
		onSynced := sync.OnceFunc(func() { close(synced) })
		go func() {
			defer onSynced()
			if s.etcd != nil {
				c.check(c.watchEtcd(s.etcd, n, onSynced))
			} else {
				c.check(c.watchKindred(s.kindred, n, onSynced))
			}
		}()
		<-synced
	})
}

// register takes a lease, attaches a key to it, and keeps it alive.
func (c *crowd) register(s store, n int) error {
	key, ttl := fmt.Sprint(c.prefix(n), n), c.job.LeaseSeconds
	if s.etcd == nil {
		lock, err := s.kindred.Lock(ctx, c.job.Bucket, fmt.Sprint("lease/", n), kindred.WithLockTTL(time.Duration(ttl)*time.Second))
		if err != nil {
			return err
		}
		go func() { <-lock.Done(); c.lostLeases.Add(1) }()
		return lock.Put(ctx, key, kindred.Value{Data: []byte("up")})
	}
	lease, err := s.etcd.Grant(ctx, int64(ttl))
	if err != nil {
		return err
	}
	renewals, err := s.etcd.KeepAlive(ctx, lease.ID)
	if err != nil {
		return err
	}
	go func() {
		for range renewals {
		}
		c.lostLeases.Add(1)
	}()
	return errorOf(s.etcd.Put(ctx, key, "up", etcd.WithLease(lease.ID)))
}

func (c *crowd) watchKindred(client *kindred.Client, n int, onSynced func()) error {
	options := []kindred.WatchOption{kindred.WithPrefix(c.prefix(n))}
	if c.job.Current {
		options = append(options, kindred.WithReportExpiry())
	}
	for event, err := range client.Watch(c.job.Bucket, options...).All(ctx) {
		if err != nil {
			return err
		}
		switch event := event.(type) {
		case *kindred.Synced:
			onSynced()
		case *kindred.Gap:
			c.gaps.Add(1)
		case *kindred.KeyChange:
			if state, ok := event.State.(*kindred.Found); ok {
				c.received(n, state.Value.Data)
			}
		}
	}
	return io.EOF
}

func (c *crowd) watchEtcd(client *etcd.Client, n int, onSynced func()) error {
	options := []etcd.OpOption{etcd.WithPrefix(), etcd.WithCreatedNotify()}
	if c.job.Current {
		listed, err := client.Get(ctx, c.prefix(n), etcd.WithPrefix())
		if err != nil {
			return err
		}
		options = append(options, etcd.WithRev(listed.Header.Revision+1))
	}
	for response := range client.Watch(ctx, c.prefix(n), options...) {
		if err := response.Err(); err != nil {
			return err
		}
		onSynced()
		for _, event := range response.Events {
			c.received(n, event.Kv.Value)
		}
	}
	return io.EOF
}

func (c *crowd) received(n int, value []byte) {
	if len(value) < 8 {
		return
	}
	sent := int64(binary.LittleEndian.Uint64(value))
	if sent <= c.seen[n].Load() {
		return
	}
	c.seen[n].Store(sent)
	c.mu.Lock()
	defer c.mu.Unlock()
	c.delays = append(c.delays, time.Since(time.Unix(0, sent)))
}

func (c *crowd) announce(n int) error {
	value := binary.LittleEndian.AppendUint64(nil, uint64(time.Now().UnixNano()))
	if c.writer.etcd == nil {
		return c.writer.put(c.job.Bucket, c.prefix(n)+"event", value)
	}
	// etcd's client has no default deadline.
	limited, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	return errorOf(c.writer.etcd.Put(limited, c.prefix(n)+"event", string(value)))
}

// events writes to one prefix after the other, at a fixed rate.
func (c *crowd) events(j watchJob) {
	var group sync.WaitGroup
	start := time.Now()
	for n := range j.Count {
		time.Sleep(time.Until(start.Add(time.Duration(j.Seconds * float64(n) / float64(j.Count) * float64(time.Second)))))
		group.Go(func() { c.check(c.announce(n)) })
	}
	group.Wait()
}

// reach writes to every prefix, waits for all watchers to receive that write, and returns the number that didn't in time.
func (c *crowd) reach(j watchJob) (behind int) {
	start := time.Now()
	isLate := func() bool { return time.Since(start).Seconds() > j.Seconds }
	for n := 0; n < c.job.Prefixes && !isLate(); {
		// A write fails while the cluster replaces a leader. The benchmark counts such errors with a separate load.
		if c.announce(n) == nil {
			n++
		} else {
			time.Sleep(50 * time.Millisecond)
		}
	}
	for ; ; time.Sleep(20 * time.Millisecond) {
		behind = 0
		for n := range c.seen {
			if c.seen[n].Load() < start.UnixNano() {
				behind++
			}
		}
		if behind == 0 || isLate() {
			return behind
		}
	}
}

// puts overwrites one key sequentially. It doesn't retry, so that every rejection counts.
func (c *crowd) puts(j watchJob) {
	key, value := j.Prefix+"0/large", make([]byte, j.ValueBytes)
	put := func() error { return c.writer.put(j.Bucket, key, value) }
	if c.writer.etcd == nil {
		client, err := kindred.NewClient(c.endpoints, kindred.WithAttempts(1), kindred.WithoutDirectRouting())
		if err != nil {
			log.Fatal(err)
		}
		defer client.Close()
		put = func() error { return errorOf(client.Put(ctx, j.Bucket, key, kindred.Value{Data: value})) }
	}
	for range j.Count {
		c.check(put())
	}
}
