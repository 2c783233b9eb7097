package kindred

import (
	"context"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	kindredv1 "github.com/kindred-db/kindred/clients/go/gen/kindred/v1"
)

const (
	// tickInterval is an average. Ticks are random, so that they can't fall in step with a node whose CPU is throttled.
	tickInterval = 100 * time.Millisecond
	idleTicksMax = 10
	// Fewer bytes in a tick aren't progress, because a proxy in front of a frozen node still sends control frames.
	progressBytesMin = 1024
)

var errUnresponsive = status.Error(codes.Unavailable, "the node stopped responding")

// A flight is an attempt or a stream that is in progress.
type flight struct {
	endpoint *endpoint
	stream   bool
	watch    bool
	// cancel is nil unless the flight is safe to resend, which it is after window.
	cancel    context.CancelFunc
	window    time.Duration
	startedAt time.Time
	abandoned bool
	upload    *upload
}

// A monitor probes the endpoints on which calls are waiting, and cancels the flights of an unresponsive one. Its
// goroutine runs only while the client is in use. It does nothing until it is enabled.
type monitor struct {
	client *Client
	// enabled is true once the client has more than one endpoint to choose from.
	enabled atomic.Bool

	// mu also guards the health and the probe state of the endpoints.
	mu      sync.Mutex
	flights map[*flight]struct{}
	// ticksLeft is zero if the goroutine isn't running.
	ticksLeft int
	clock     clusterClock
	uploads   uploads
}

func (m *monitor) begin(f *flight) {
	if !m.enabled.Load() {
		return
	}
	f.startedAt = time.Now()
	m.mu.Lock()
	defer m.mu.Unlock()
	m.flights[f] = struct{}{}
	if !f.stream {
		m.clock.calls++
	}
	m.keepRunning()
}

// end returns the flight's error, or errUnresponsive if the monitor caused that error.
func (m *monitor) end(f *flight, err error) error {
	m.uploads.end(f.upload, err == nil)
	if f.startedAt.IsZero() {
		return err
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	delete(m.flights, f)
	if !f.stream {
		m.clock.calls--
		if err == nil {
			f.endpoint.health.progressAt = time.Now()
		}
	}
	if f.window > 0 && f.endpoint.health.mayLead() {
		m.clock.slowest = max(m.clock.slowest, time.Since(f.startedAt))
	}
	if f.abandoned && status.Code(err) == codes.Canceled {
		return errUnresponsive
	}
	return err
}

// progressed records when a pipeline last received a result from an endpoint.
func (m *monitor) progressed(e *endpoint, at time.Time) {
	if !m.enabled.Load() {
		return
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if at.After(e.health.progressAt) {
		e.health.progressAt = at
	}
}

// rejects probes an endpoint before a write if necessary, and reports whether that got it ejected. Without the cluster's
// clock, or with a long deadline, the write couldn't leave a frozen node.
func (m *monitor) rejects(ctx context.Context, e *endpoint, valueBytes int) bool {
	if !m.enabled.Load() || e.ejected() {
		return false
	}
	m.mu.Lock()
	if time.Since(e.probedAt) < clockLifetime && !m.uploads.isLong(valueBytes) {
		m.mu.Unlock()
		return false
	}
	if !e.health.probing {
		m.probe(e)
	}
	m.keepRunning()
	checking := e.checking
	m.mu.Unlock()
	ctx, cancel := context.WithTimeout(ctx, remaining(ctx)/2)
	defer cancel()
	select {
	case <-checking.Done():
	case <-ctx.Done():
	}
	return e.ejected()
}

// keepRunning starts the goroutine if necessary. The caller must hold m.mu.
func (m *monitor) keepRunning() {
	if m.ticksLeft == 0 {
		m.clock.slowest = 0
		go func() {
			for sleep(m.client.ctx, tickInterval/2+rand.N(tickInterval)) && m.tick() {
			}
		}()
	}
	m.ticksLeft = idleTicksMax
}

func (m *monitor) tick() (again bool) {
	endpoints := slices.DeleteFunc(m.client.knownEndpoints(), func(e *endpoint) bool { return !m.client.regions.allows(e) })
	m.mu.Lock()
	defer m.mu.Unlock()
	now := time.Now()
	for f := range m.flights {
		// While a probe waits behind an upload, only small window updates arrive.
		if e := f.endpoint; f.upload != nil && e.health.trustsWindowUpdates(now) && e.received.Load() > 0 {
			e.health.progressAt = now
		}
	}
	all := make([]*endpointHealth, len(endpoints))
	for i, e := range endpoints {
		all[i], e.health.hasWaitingCall, e.health.hasStream, e.health.hasWatch = &e.health, false, false, false
		if e.received.Swap(0) >= progressBytesMin {
			e.health.progressAt = now
		}
	}
	judge(now, all)
	for f := range m.flights {
		h, waited := &f.endpoint.health, now.Sub(f.startedAt)
		h.hasStream = h.hasStream || f.stream && !f.watch
		h.hasWatch = h.hasWatch || f.watch
		h.hasWaitingCall = h.hasWaitingCall || !f.stream && waited >= lateMargin
		if (h.down || h.unresponsive && !f.watch) && f.cancel != nil && waited >= f.window {
			f.abandoned = true
			f.cancel()
		}
	}
	for _, e := range endpoints {
		if e.ejected() {
			e.checked()
		}
	}
	for _, i := range dueForProbe(now, all, m.clock.tick(now)) {
		m.probe(endpoints[i])
	}
	if len(m.flights) == 0 {
		m.ticksLeft--
	}
	return m.ticksLeft > 0
}

// isResponse reports whether a probe's status came from the node.
func isResponse(err error) bool {
	return !slices.Contains([]codes.Code{codes.Unavailable, codes.DeadlineExceeded, codes.Canceled, codes.Unknown}, status.Code(err))
}

// probe starts a probe. The caller must hold m.mu.
func (m *monitor) probe(e *endpoint) {
	e.health.probeSent(time.Now())
	e.checking, e.checked = context.WithCancel(context.Background())
	go func() {
		ctx, cancel := context.WithTimeout(m.client.ctx, probeTimeout)
		defer cancel()
		response, err := kindredv1.NewProbeServiceClient(e.conn).Probe(ctx, new(kindredv1.ProbeRequest))
		responded := isResponse(err)
		m.mu.Lock()
		defer m.mu.Unlock()
		e.probedAt = time.Now()
		e.health.probeEnded(e.probedAt, responded)
		if responded && !e.ejected() {
			m.clock.set(e.probedAt, response.GetClockMicros(), e.health.roundTrip)
		}
		e.checked()
	}()
}
