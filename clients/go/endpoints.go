package kindred

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strconv"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/connectivity"

	kindredv1 "github.com/kindred-db/kindred/clients/go/gen/kindred/v1"
)

// An endpoint is a node's address and its gRPC channel, which reconnects automatically. Long-lived streams use
// separate channels.
type endpoint struct {
	address string
	conn    *grpc.ClientConn
	kv      kindredv1.KeyValueServiceClient
	batcher *batcher // Nil if batching is off.
	// largeWindow limits the bytes of the large puts in flight.
	largeWindow callWindow
	streams     streamPool
	watches     streamPool
	// leases carries the renewals and releases of locks, so that they never wait behind other calls.
	leases streamPool
	// expected is the identity that a discovered node must report, or zero if the endpoint needs no verification. reported
	// is zero until the current connection has been probed.
	expected, reported atomic.Uint64

	health endpointHealth
	// received counts the bytes that have arrived on conn since the monitor's last tick.
	received atomic.Int64
	// probedAt is when the last probe ended.
	probedAt time.Time
	// checking is done when the current probe has ended or the endpoint is ejected.
	checking context.Context
	checked  context.CancelFunc
}

// fixedWindows turns off gRPC's bandwidth estimation, which sends a ping for nearly every response at low load. The
// connection window is the largest that the estimation would choose, and gRPC extends a stream's window to fit a larger
// message. Stream channels keep the estimation, because their windows limit how much a slow consumer buffers.
var fixedWindows = []grpc.DialOption{grpc.WithStaticConnWindowSize(16 << 20), grpc.WithStaticStreamWindowSize(4 << 20)}

// watchWindows turns off the estimation for watches, whose small messages would each cost the node a ping. The stream
// window limits how much a slow consumer buffers.
var watchWindows = []grpc.DialOption{grpc.WithStaticConnWindowSize(16 << 20), grpc.WithStaticStreamWindowSize(256 << 10)}

func dial(address string, o *options) (*endpoint, error) {
	e, err := newEndpoint(address, o, false)
	if err == nil {
		e.conn.Connect()
	}
	return e, err
}

func newEndpoint(address string, o *options, discovered bool) (*endpoint, error) {
	e, opts := &endpoint{address: address}, append(o.cluster.dialOptions(address), o.dialOptions()...)
	if discovered {
		opts = append(opts, grpc.WithPerRPCCredentials(identityHeader{&e.expected}))
	}
	if isAddress(address) {
		opts = append(opts, grpc.WithResolvers(hostResolver{}))
	}
	counted := grpc.WithTransportCredentials(countingCredentials{o.credentials(), &e.received})
	conn, err := grpc.NewClient(address, slices.Concat(fixedWindows, []grpc.DialOption{counted}, opts)...)
	if err != nil {
		return nil, fmt.Errorf("kindred: endpoint %q: %w", address, err)
	}
	e.conn, e.kv = conn, kindredv1.NewKeyValueServiceClient(conn)
	opts = slices.Insert(opts, 0, grpc.WithTransportCredentials(o.credentials()))
	e.streams.endpoint, e.streams.options, e.streams.idleTimeout = e, opts, streamIdleTimeout
	e.watches.endpoint, e.watches.options, e.watches.idleTimeout = e, slices.Concat(watchWindows, opts), streamIdleTimeout
	e.leases.endpoint, e.leases.options, e.leases.idleTimeout = e, slices.Concat(fixedWindows, opts), streamIdleTimeout
	e.largeWindow.limit = largeWindowBytes
	if o.batches() {
		e.batcher = &batcher{streamGroup: streamGroup{messageBytesMax: batchMessageBytesMax, now: time.Now}, kv: e.kv, options: o}
		e.batcher.window.limit, e.batcher.window.stuck = batchedCallsMax, windowStuck
	}
	return e, nil
}

func (e *endpoint) close() error {
	return errors.Join(e.conn.Close(), e.streams.close(), e.watches.close(), e.leases.close())
}

// usable reports whether a call would be sent immediately to a responsive node. It also reconnects an idle channel.
func (e *endpoint) usable() bool {
	return e.rank() == 0
}

func (e *endpoint) ejected() bool { return e.health.ejected.Load() }

// responds is like usable, but also accepts an endpoint that is ejected only for being slow.
func (e *endpoint) responds() bool { return e.health.mayLead() && e.state() == connectivity.Ready }

func (e *endpoint) rank() int {
	if e.ejected() {
		return max(ejectedRank, rankOf(e.state()))
	}
	return rankOf(e.state())
}

func (e *endpoint) state() connectivity.State {
	state := e.conn.GetState()
	if state == connectivity.Idle {
		// The server closes idle and long-lived connections, which puts the channel in the idle state. Calls prefer
		// ready channels, so this channel would never be used again unless it is reconnected here.
		e.conn.Connect()
	}
	switch {
	case state != connectivity.Ready || e.verified():
		return state
	case e.reported.Load() == 0:
		return connectivity.Connecting
	default:
		return connectivity.TransientFailure
	}
}

func (e *endpoint) verified() bool {
	expected := e.expected.Load()
	return expected == 0 || expected == e.reported.Load()
}

// verify asks for the identity behind each new connection, until the channel is closed. An advertised address can lead
// to another node or cluster, and can start to do so at any reconnection.
func (e *endpoint) verify(ctx context.Context, d *discovery) {
	for state := e.conn.GetState(); state != connectivity.Shutdown && ctx.Err() == nil; state = e.conn.GetState() {
		e.reported.Store(0)
		if state == connectivity.Ready {
			// A server that fails the probe has no identity.
			response, _ := kindredv1.NewProbeServiceClient(e.conn).Probe(ctx, new(kindredv1.ProbeRequest))
			e.reported.Store(cmp.Or(response.GetIdentity(), math.MaxUint64))
			if e.verified() {
				d.hasVerifiedMember.Store(true)
			}
		}
		e.conn.WaitForStateChange(ctx, state)
	}
}

// identityHeader names the node that a call is meant for, so that any other node rejects it. gRPC can send a call on a
// new connection before the client has verified that connection.
type identityHeader struct{ expected *atomic.Uint64 }

func (h identityHeader) GetRequestMetadata(context.Context, ...string) (map[string]string, error) {
	expected := h.expected.Load()
	if expected == 0 {
		return nil, nil
	}
	return map[string]string{"kindred-identity": strconv.FormatUint(expected, 10)}, nil
}

func (identityHeader) RequireTransportSecurity() bool { return false }

// endpoints is the set of nodes whose addresses were passed to NewClient.
type endpoints struct {
	all     []*endpoint
	view    atomic.Pointer[regionView] // Nil if the client has no region.
	cluster *clusterChoice
	cursor  atomic.Uint32
	// watchCursor is separate from cursor, so that the calls between two watches don't affect where the watches go.
	// It starts at a random value, so that clients with one watch each don't all use the same node.
	watchCursor atomic.Uint32
	// inFlight counts the first attempts of unary calls, including those to discovered nodes.
	inFlight atomic.Int32
	batches  bool
}

// active returns the endpoints that calls may use, which are those in the client's cluster and current region.
func (es *endpoints) active() []*endpoint {
	active := es.all
	if view := es.view.Load(); view != nil {
		active = view.endpoints
	}
	if cluster := es.cluster.view.Load(); cluster.foreign != nil {
		// If a region has only endpoints of another cluster, their rejections explain the problem.
		if own := slices.DeleteFunc(slices.Clone(active), cluster.excludes); len(own) > 0 {
			return own
		}
	}
	return active
}

// connectForRenewals opens the connections for a lock's renewals in advance, because a node that is busy with a burst is
// slow to accept one.
func (es *endpoints) connectForRenewals() {
	for _, e := range es.active() {
		if !e.usable() {
			continue
		}
		// The first renewal reports an error.
		if conn, release, err := e.leases.acquire(); err == nil {
			conn.Connect()
			release()
		}
	}
}

func dialAll(addresses []string, o *options) (*endpoints, error) {
	es := &endpoints{batches: o.batches(), cluster: o.cluster}
	es.watchCursor.Store(uint32(rand.Int32()))
	for _, address := range addresses {
		e, err := dial(address, o)
		if err != nil {
			return nil, errors.Join(err, es.close())
		}
		es.all = append(es.all, e)
	}
	return es, nil
}

// next returns the endpoint with the best connection state. Ties are broken in round-robin order.
//
// On a retry, the caller passes the endpoint of the previous attempt. The search starts just after that endpoint, and
// picks it again only if all others are down. An endpoint that is down has the lowest priority, because calls to it
// fail immediately. An ejected endpoint that responds to probes isn't down: a node stays ejected for a while after its
// restart, so during a rolling restart, the draining node can be the only one that isn't.
func (es *endpoints) next(last *endpoint) *endpoint {
	all := es.active()
	start := slices.Index(all, last) + 1
	if start == 0 {
		if slices.ContainsFunc(all, (*endpoint).ejected) {
			// Otherwise, the endpoint after an ejected one would get all of its calls.
			if usable := slices.DeleteFunc(slices.Clone(all), func(e *endpoint) bool { return !e.usable() }); len(usable) > 0 {
				all = usable
			}
		}
		start = es.position(len(all))
	}
	var best *endpoint
	bestRank := worstRank + retryRank + 1
	for i := range all {
		e := all[(start+i)%len(all)]
		rank := e.rank()
		if e == last {
			rank += retryRank
		} else if last != nil && rank == ejectedRank && e.responds() {
			rank = retryRank - 1
		}
		if rank == 0 {
			return e
		}
		if rank < bestRank {
			best, bestRank = e, rank
		}
	}
	return best
}

// callsPerRun is the number of consecutive calls that a busy client sends to one endpoint. Spreading a burst of calls
// over all endpoints would shrink every batch, both in the client and in the nodes.
const callsPerRun = 128

// position returns the next round-robin position among count choices. It advances on every call, or once per run of
// calls while the client is busy enough to batch them.
func (es *endpoints) position(count int) int {
	step := uint32(callsPerRun)
	if es.busy() {
		step = 1
	}
	return int(es.cursor.Add(step)/callsPerRun) % count
}

// busy reports whether the endpoints together have enough calls in flight to batch them.
func (es *endpoints) busy() bool {
	return es.batches && es.inFlight.Load() >= batchingCallsMin
}

// nextForWatch spreads watches evenly, because each node limits their number. Unlike next, it doesn't skip endpoints that
// are still connecting. It returns nil if every endpoint is down or ejected.
func (es *endpoints) nextForWatch() *endpoint {
	all := es.active()
	for range all {
		if e := all[es.watchCursor.Add(1)%uint32(len(all))]; e.rank() < ejectedRank {
			return e
		}
	}
	return nil
}

const (
	// retryRank is the rank given to the endpoint of the previous attempt. That endpoint is a worse choice than an
	// endpoint that is still connecting, but a better choice than an endpoint that is down.
	retryRank   = 2
	ejectedRank = 4
	worstRank   = 7
)

func rankOf(state connectivity.State) int {
	switch state {
	case connectivity.Ready:
		return 0
	case connectivity.Idle, connectivity.Connecting:
		return 1
	default:
		return worstRank
	}
}

func (es *endpoints) close() error {
	var errs []error
	for _, e := range es.all {
		errs = append(errs, e.close())
	}
	return errors.Join(errs...)
}
