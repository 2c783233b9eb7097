package main

import (
	"context"
	"log"
	"os"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"

	kindred "github.com/kindred-db/kindred/clients/go"
	kindredv1 "github.com/kindred-db/kindred/clients/go/gen/kindred/v1"
	etcd "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
	"google.golang.org/grpc"
	"google.golang.org/grpc/stats"
)

var (
	lockRequests atomic.Int64
	lockHolders  atomic.Int64
	// etcd needs a session for each waiter. Later jobs reuse the sessions, so that creating them isn't measured.
	idleSessions = make(chan *concurrency.Session, 10_000)
)

// requestCounter counts the messages that a client sends, and each operation of a batch.
type requestCounter struct{}

func (requestCounter) TagRPC(ctx context.Context, _ *stats.RPCTagInfo) context.Context   { return ctx }
func (requestCounter) TagConn(ctx context.Context, _ *stats.ConnTagInfo) context.Context { return ctx }
func (requestCounter) HandleConn(context.Context, stats.ConnStats)                       {}
func (requestCounter) HandleRPC(_ context.Context, event stats.RPCStats) {
	if sent, ok := event.(*stats.OutPayload); ok {
		batch, _ := sent.Payload.(*kindredv1.PipelineRequest)
		lockRequests.Add(int64(max(1, len(batch.GetOperations()))))
	}
}

// lockStore returns the client that all waiters share. It is separate, so that other workloads don't pay for the counting.
var lockStore = sync.OnceValue(func() (s store) {
	var err error
	endpoints, counting := strings.Split(os.Args[2], ","), grpc.WithStatsHandler(requestCounter{})
	if os.Args[1] == "etcd" {
		s.etcd, err = etcd.New(etcd.Config{Endpoints: endpoints, DialOptions: []grpc.DialOption{counting}})
	} else {
		// Dial options turn off routing and batching, which a client has by default.
		s.kindred, err = kindred.NewClient(endpoints, kindred.WithDialOptions(counting), kindred.WithDirectRouting(), kindred.WithBatching(true))
	}
	if err != nil {
		log.Fatal(err)
	}
	return s
})

// takeTurn waits for the lock that all callers want, and releases it immediately.
func takeTurn() (err error) {
	s := lockStore()
	if s.kindred != nil {
		lock, err := s.kindred.Lock(ctx, linearizable, "contended")
		if err != nil {
			return err
		}
		holdAlone()
		return lock.Release()
	}
	var session *concurrency.Session
	select {
	case session = <-idleSessions:
	default:
		// With this TTL, idle sessions send no keepalives during the measurements.
		if session, err = concurrency.NewSession(s.etcd, concurrency.WithTTL(3600)); err != nil {
			return err
		}
	}
	defer func() { idleSessions <- session }()
	mutex := concurrency.NewMutex(session, "contended")
	if err := mutex.Lock(ctx); err != nil {
		return err
	}
	holdAlone()
	return mutex.Unlock(ctx)
}

func holdAlone() {
	if lockHolders.Add(1) > 1 {
		log.Fatal("the lock has two holders")
	}
	runtime.Gosched()
	lockHolders.Add(-1)
}
