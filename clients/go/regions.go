package kindred

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"net"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/status"

	kindredv1 "github.com/kindred-db/kindred/clients/go/gen/kindred/v1"
)

const (
	probeInterval = 500 * time.Millisecond
	probeTimeout  = time.Second
)

// WithRegion makes the client use only the endpoints in one region. Operations fail if there are none.
func WithRegion(region string) Option {
	return func(o *options) { o.region = region }
}

// WithFailover lists the regions to switch to, in order, after two seconds without a ready node in the current region.
// It requires [WithRegion], and the endpoints must include nodes of these regions. The client returns to its own region
// once that has been ready, with a replication lag below 30 seconds, for a minute.
func WithFailover(regions ...string) Option {
	return func(o *options) { o.failover = slices.Clone(regions) }
}

// OnRegionChange sets a function that is called after the client has failed over or returned. It must not block.
func OnRegionChange(notify func(from, to string)) Option {
	return func(o *options) { o.onRegionChange = notify }
}

// Region returns the region that the client is using, which local consistency levels refer to. It changes after a
// failover, and is empty without [WithRegion].
func (c *Client) Region() string {
	if view := c.endpoints.view.Load(); view != nil {
		return view.region
	}
	return ""
}

var regionName = regexp.MustCompile(`^[\w.-]+$`)

func (o *options) validateRegions() error {
	if o.region == "" && len(o.failover) > 0 {
		return errors.New("kindred: failover requires a region")
	}
	names := append([]string{o.region}, o.failover...)
	for i, name := range names {
		if o.region != "" && (!regionName.MatchString(name) || slices.Contains(names[:i], name)) {
			return errors.New("kindred: region and failover must be distinct region names, such as eu and us")
		}
	}
	return nil
}

// A regionView is an immutable snapshot of the region that a client uses.
type regionView struct {
	region string
	// endpoints holds the listed endpoints in the region, or only the placeholder if there are none.
	endpoints []*endpoint
	// pending is true if calls should wait, because the client is still learning the regions or is about to switch.
	pending  bool
	replaced chan struct{}
	// stay is canceled when the client switches to another region.
	stay context.Context
}

// regions learns the region of each endpoint, and keeps a client that has a region within it.
type regions struct {
	client *Client
	// nowhere is a placeholder for a region without endpoints. Its connection attempts fail with an explanation.
	nowhere *endpoint

	mu       sync.Mutex
	regionOf map[string]string // By address. The region is empty for a node of a cluster without regions.
	problems map[string]string // Why the last probe of an address failed.
	policy   failoverPolicy
	leave    context.CancelFunc
	// unreported holds the configured regions that the client hasn't warned about.
	unreported []string
}

func newRegions(c *Client) (*regions, error) {
	r := &regions{client: c, regionOf: make(map[string]string), problems: make(map[string]string)}
	own := c.options.region
	if own == "" {
		return r, nil
	}
	r.policy = failoverPolicy{regions: append([]string{own}, c.options.failover...), region: own}
	r.unreported = slices.Clone(r.policy.regions)
	o := c.options
	o.dial = []grpc.DialOption{grpc.WithContextDialer(func(context.Context, string) (net.Conn, error) { return nil, r.problem() })}
	var err error
	if r.nowhere, err = newEndpoint("passthrough:///"+own, &o, false); err != nil {
		return nil, err
	}
	r.nowhere.address = "region " + own
	context.AfterFunc(c.ctx, func() { r.nowhere.close() })
	r.publish()
	go r.monitor()
	return r, nil
}

func (r *regions) problem() error {
	r.mu.Lock()
	defer r.mu.Unlock()
	var found []string
	for _, e := range r.client.endpoints.all {
		text := cmp.Or(r.problems[e.address], "no response")
		if region, ok := r.regionOf[e.address]; ok {
			text = cmp.Or(region, "no region")
		}
		found = append(found, e.address+": "+text)
	}
	return fmt.Errorf("no endpoint is in region %s (%s)", r.policy.region, strings.Join(found, "; "))
}

func (r *regions) of(e *endpoint) string {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.regionOf[e.address]
}

// allows returns false if the client is using a cluster or a region that the endpoint isn't in.
func (r *regions) allows(e *endpoint) bool {
	view := r.client.endpoints.view.Load()
	return (view == nil || r.of(e) == view.region) && !r.client.endpoints.cluster.view.Load().excludes(e)
}

// wait blocks while the view is pending. It leaves some time, so that an attempt can still report what is wrong.
func (r *regions) wait(ctx context.Context) {
	view := r.client.endpoints.view.Load()
	if view == nil || !view.pending {
		return
	}
	limit := r.client.options.timeout
	if deadline, ok := ctx.Deadline(); ok {
		limit = min(limit, time.Until(deadline))
	}
	ctx, cancel := context.WithTimeout(ctx, limit-min(limit/2, time.Second))
	defer cancel()
	for ; view.pending; view = r.client.endpoints.view.Load() {
		select {
		case <-view.replaced:
		case <-ctx.Done():
			return
		case <-r.client.ctx.Done():
			return
		}
	}
}

// near returns where to retry a CRDT update that origin may have applied. Another region may not see that attempt, so the
// result is wanted only if that endpoint is known to be in the same region, or if the cluster has no regions.
func (r *regions) near(ctx context.Context, origin, wanted *endpoint) *endpoint {
	if wanted == origin {
		return origin
	}
	if r.of(wanted) == "" {
		if health, ok := r.probe(ctx, wanted); ok && health.region == "" {
			return wanted
		}
	}
	region := r.of(origin)
	for _, e := range append([]*endpoint{wanted}, r.client.endpoints.all...) {
		if region != "" && e != origin && r.of(e) == region && e.usable() && !r.client.endpoints.cluster.view.Load().excludes(e) {
			return e
		}
	}
	return origin
}

func (r *regions) monitor() {
	c := r.client
	for {
		// Without failover, only the regions matter, and a node's region never changes.
		due := slices.DeleteFunc(slices.Clone(c.endpoints.all), func(e *endpoint) bool {
			return len(c.options.failover) == 0 && r.of(e) != ""
		})
		nodes := make([]nodeHealth, len(due))
		var probes sync.WaitGroup
		for i, e := range due {
			probes.Go(func() {
				ctx, cancel := context.WithTimeout(c.ctx, probeTimeout)
				defer cancel()
				nodes[i], _ = r.probe(ctx, e) // A node that fails to respond counts as unready.
				r.publish()
			})
		}
		probes.Wait()
		if len(due) == 0 || c.ctx.Err() != nil {
			return
		}
		r.mu.Lock()
		from := r.policy.region
		r.policy.observe(time.Now(), nodes)
		to := r.policy.region
		r.mu.Unlock()
		r.publish()
		if from != to && c.options.onRegionChange != nil {
			c.options.onRegionChange(from, to)
		}
		if !sleep(c.ctx, probeInterval) {
			return
		}
	}
}

// publish replaces the client's view.
func (r *regions) publish() {
	r.mu.Lock()
	defer r.mu.Unlock()
	es := r.client.endpoints
	view := &regionView{region: r.policy.region, pending: r.policy.switching, replaced: make(chan struct{})}
	learning := false
	for _, e := range es.all {
		region, known := r.regionOf[e.address]
		learning = learning || !known
		if region == view.region {
			view.endpoints = append(view.endpoints, e)
		}
	}
	if view.endpoints == nil {
		view.endpoints, view.pending = []*endpoint{r.nowhere}, view.pending || learning
	}
	before := es.view.Load()
	if before != nil {
		defer close(before.replaced)
		if before.region == view.region {
			view.stay = before.stay
		} else {
			defer r.leave()
		}
	}
	if view.stay == nil {
		view.stay, r.leave = context.WithCancel(context.Background())
	}
	es.view.Store(view)
}

func (r *regions) probe(ctx context.Context, e *endpoint) (health nodeHealth, ok bool) {
	response, err := kindredv1.NewTopologyServiceClient(e.conn).GetTopology(ctx, new(kindredv1.GetTopologyRequest))
	for _, problem := range r.takeUnknown(response.GetTopology().GetNodes()) {
		slog.Warn("kindred: " + problem + "; check the region and failover settings")
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if err != nil {
		r.problems[e.address] = status.Convert(err).Message()
		return health, false
	}
	for _, node := range response.GetTopology().GetNodes() {
		// What an endpoint says about itself takes precedence, because nodes may advertise addresses such as 127.0.0.1.
		if r.regionOf[node.GetAddress()] == "" && node.GetDatacenter() != "" {
			r.regionOf[node.GetAddress()] = node.GetDatacenter()
		}
	}
	s := response.GetRegionStatus()
	r.regionOf[e.address] = s.GetRegion()
	health = nodeHealth{region: s.GetRegion(), ready: s.GetReady()}
	for _, lag := range s.GetLags() {
		if lag.GetLag() == nil {
			health.lag = math.MaxInt64
		}
		health.lag = max(health.lag, lag.GetLag().AsDuration())
	}
	return health, true
}

// takeUnknown describes each configured region that the cluster lacks, but only once. Such a name may be a typo, but it
// may also be a region that has been removed, so the client only warns.
func (r *regions) takeUnknown(nodes []*kindredv1.Node) (problems []string) {
	if len(nodes) == 0 {
		return nil
	}
	var known []string
	for _, node := range nodes {
		if name := node.GetDatacenter(); name != "" && !slices.Contains(known, name) {
			known = append(known, name)
		}
	}
	slices.Sort(known)
	listed := "the cluster has no regions"
	if len(known) > 0 {
		listed = "the regions are " + strings.Join(known, ", ")
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.unreported = slices.DeleteFunc(r.unreported, func(name string) bool {
		if slices.Contains(known, name) {
			return false
		}
		problems = append(problems, fmt.Sprintf("unknown region %q (%s)", name, listed))
		return true
	})
	return problems
}

// learnMembers records the regions of members that may have joined since the client last asked its endpoints.
func (r *regions) learnMembers(nodes []*kindredv1.PlacementNode) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, node := range nodes {
		if node.GetRegion() != "" && r.regionOf[node.GetAddress()] == "" {
			r.regionOf[node.GetAddress()] = node.GetRegion()
		}
	}
}
