package kindred

// A busy client learns the cluster's members from its placement tables. A client that only watches or holds a lock
// follows them here. Otherwise, it would lose its cluster once all of its endpoints had been replaced.

import (
	"context"
	"errors"
	"sync"
	"time"

	"google.golang.org/grpc"

	kindredv1 "github.com/kindred-db/kindred/clients/go/gen/kindred/v1"
)

const (
	// A short watch or lock isn't worth a request.
	followAfter = time.Second
	followRetry = time.Second
)

// A follower runs while at least one watch or lock has lasted for followAfter.
type follower struct {
	mu    sync.Mutex
	users int
	stop  context.CancelFunc
}

// followMembers keeps the client up to date on the members until ctx is done.
func (c *Client) followMembers(ctx context.Context, bucket string) {
	r := c.routing
	if r == nil {
		return
	}
	timer := time.AfterFunc(followAfter, func() {
		f := &r.follower
		f.mu.Lock()
		defer f.mu.Unlock()
		if f.users++; f.users == 1 {
			var following context.Context
			following, f.stop = context.WithCancel(c.ctx)
			go r.follow(following, Key{Bucket: bucket}.bucketName())
		}
		context.AfterFunc(ctx, func() {
			f.mu.Lock()
			defer f.mu.Unlock()
			if f.users--; f.users == 0 {
				f.stop()
			}
		})
	})
	context.AfterFunc(ctx, func() { timer.Stop() })
}

func (r *routing) follow(ctx context.Context, bucket string) {
	open := func(ctx context.Context, conn grpc.ClientConnInterface) (grpc.ServerStreamingClient[kindredv1.WatchTopologyResponse], error) {
		return kindredv1.NewTopologyServiceClient(conn).WatchTopology(ctx, new(kindredv1.WatchTopologyRequest))
	}
	// The nodes' identities can change without a message. A stream that is silent for this long is reopened, which repeats
	// its first message.
	kind := streamKind{silenceMax: identitiesLifetime, watch: true}
	for {
		offered, pause := r.learnMembers(bucket)
		if offered {
			// The next round retries after any failure, and the program's own watch or lock reports an outage.
			_ = follow(ctx, r.client, operation{name: "watch topology"}, kind, open, func(*kindredv1.WatchTopologyResponse) bool {
				offered, pause = r.learnMembers(bucket)
				return offered
			})
		}
		if !sleep(ctx, pause) {
			return
		}
	}
}

// learnMembers fetches a placement, and returns whether the cluster offers its members and when to ask again.
func (r *routing) learnMembers(bucket string) (offered bool, pause time.Duration) {
	err := r.fetch(bucket)
	if errors.Is(err, ErrBucketUnknown) {
		// The first user's bucket has been deleted, and every bucket has the same members.
		bucket = Key{}.bucketName()
		err = r.fetch(bucket)
	}
	if err != nil && worthWaiting(err, false) {
		return false, followRetry
	}
	if known, ok := r.known.Load(bucket); err == nil && ok && known.(*placement).discovers() {
		return true, followRetry
	}
	return false, failedLookupPause
}
