package kindred

// A node doesn't start a write after its start deadline. That lets the client resend the write to another node, without
// the risk that a thawed node applies the first attempt on top of newer writes.

import (
	"context"
	"time"

	"google.golang.org/protobuf/proto"

	kindredv1 "github.com/kindred-db/kindred/clients/go/gen/kindred/v1"
)

const (
	startWindowMin = 400 * time.Millisecond
	waitPerCall    = time.Millisecond
	clockRefresh   = 10 * time.Second
	clockLifetime  = time.Minute
	// clockLagMax limits the allowance for a probe's round trip, which can include connecting.
	clockLagMax = 100 * time.Millisecond
)

// clusterClock estimates the cluster's logical clock. A wrong estimate costs a retry, but is never unsafe.
type clusterClock struct {
	// micros is zero if the cluster doesn't enforce start deadlines.
	micros            uint64
	readAt, refreshAt time.Time
	lag               time.Duration
	// slowest is the duration of the slowest recent write. It extends the deadlines, so that overload causes no retries.
	slowest time.Duration
	// The calls in flight extend the deadlines too, because a burst makes writes wait before any has been slow.
	calls int
}

func (c *clusterClock) set(now time.Time, micros uint64, roundTrip time.Duration) {
	c.micros, c.readAt, c.refreshAt, c.lag = micros, now, now.Add(clockRefresh), min(roundTrip, clockLagMax)
}

// tick reports whether the clock needs a probe.
func (c *clusterClock) tick(now time.Time) bool {
	c.slowest -= c.slowest / 10
	return now.After(c.refreshAt)
}

// A startDeadline sets the start deadlines of one write's attempts.
type startDeadline struct {
	// options is nil for an operation that takes no start deadline.
	options *kindredv1.WriteOptions
	bytes   int
	// passesAt is the earliest local time at which the current attempt's deadline can pass.
	passesAt time.Time
	wasLate  bool
}

// prepare sets the next attempt's deadline and returns the time until then, or zero if the attempt has no deadline.
func (d *startDeadline) prepare(m *monitor, last bool, upload time.Duration) time.Duration {
	if !m.enabled.Load() || d.options == nil {
		return 0
	}
	d.options.StartByMicros = nil
	m.mu.Lock()
	clock := m.clock
	m.mu.Unlock()
	now := time.Now()
	age := now.Sub(clock.readAt)
	if last || d.wasLate || clock.micros == 0 || age > clockLifetime {
		return 0
	}
	window := startWindowMin + max(2*clock.slowest, upload) + time.Duration(clock.calls)*waitPerCall
	d.passesAt = now.Add(window)
	window += clock.lag
	from := max(clock.micros+uint64(age.Microseconds()), d.options.GetStartAfterMicros())
	d.options.StartByMicros = proto.Uint64(from + uint64(window.Microseconds()))
	return window
}

// failed records a failed attempt, and returns how long the next one must wait. Nodes rely on a CRDT update not being
// retried before its first deadline has passed.
func (d *startDeadline) failed(m *monitor, f failure, isUpdate bool) time.Duration {
	switch {
	case d.options.GetStartByMicros() == 0:
	case Reason(f.detail.GetReason()) == ReasonLateWrite:
		d.wasLate = true
		m.mu.Lock()
		defer m.mu.Unlock()
		m.clock.refreshAt = time.Time{}
	case f.outcome() != OutcomeUnknown:
	case isUpdate && d.options.StartAfterMicros == nil:
		d.options.StartAfterMicros = d.options.StartByMicros
		return time.Until(d.passesAt) + clockLagMax
	case !time.Now().Before(d.passesAt):
		d.options.StartAfterMicros = d.options.StartByMicros
	}
	return 0
}

// allowResending sets the rules for resending a request while an attempt is still in flight.
func (op *operation) allowResending(request any) {
	switch r := request.(type) {
	case *kindredv1.PutRequest:
		op.start = startDeadline{options: r.Options, bytes: len(r.GetValue().GetData())}
	case *kindredv1.DeleteRequest:
		op.start.options = r.Options
	case *kindredv1.TouchRequest:
		op.start.options = r.Options
	case *kindredv1.TransactRequest:
		op.idempotent = true
		for _, m := range r.Mutations {
			op.start.bytes += len(m.GetPut().GetValue().GetData())
		}
	case *kindredv1.UpdateRequest:
		op.start.options = r.Options
		op.idempotent = len(r.Changes) == 1 && len(r.Changes[0].GetRunningTotal().GetWriterId()) > 0
	}
}

// newFlight prepares the attempt that is about to start.
func (a *attempts) newFlight(ctx context.Context, m *monitor, cancel func()) *flight {
	op, last := &a.op, a.isLast()
	upload, allowance := m.uploads.begin(ctx, op.start.bytes)
	f := &flight{endpoint: a.endpoint, upload: upload}
	if !op.idempotent {
		f.window = op.start.prepare(m, last, allowance)
	}
	// Only the unresponsive node may know whether it has applied a CRDT update, so the update waits for it.
	safe := !op.write || op.idempotent || f.window > 0 && !op.staysInRegion
	if safe && !last && (op.at == nil || op.optional) {
		f.cancel = cancel
	}
	return f
}
