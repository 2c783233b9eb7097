package kindred

import (
	"errors"
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/connectivity"
	"google.golang.org/grpc/status"
)

const (
	// streamsPerChannel stays below the server's default limit of 100 streams per connection, because the server may
	// still be counting a stream that the client has just canceled.
	streamsPerChannel = 90
	streamIdleTimeout = 30 * time.Second
)

// A streamPool holds the channels that carry one endpoint's watches, or its other streams. gRPC queues new calls while a
// connection is at its stream limit, so long-lived streams must not share a connection with other calls.
type streamPool struct {
	endpoint    *endpoint
	options     []grpc.DialOption
	idleTimeout time.Duration

	mu       sync.Mutex
	closed   bool
	channels []*streamChannel
}

type streamChannel struct {
	conn    *grpc.ClientConn
	streams int
	// idle closes the channel. It runs only while the channel has no streams.
	idle *time.Timer
}

// acquire reserves room for one stream, and opens another channel if necessary. Call release when the stream has ended.
func (p *streamPool) acquire() (conn *grpc.ClientConn, release func(), err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.closed {
		return nil, nil, status.Error(codes.Canceled, "the connection is closed")
	}
	i := slices.IndexFunc(p.channels, func(c *streamChannel) bool { return c.streams < streamsPerChannel && !p.lagging(c) })
	if i < 0 {
		conn, err := grpc.NewClient(p.endpoint.address, p.options...)
		if err != nil {
			return nil, nil, err
		}
		i, p.channels = len(p.channels), append(p.channels, &streamChannel{conn: conn})
	}
	c := p.channels[i]
	if c.streams++; c.idle != nil {
		c.idle.Stop()
	}
	return c.conn, func() { p.release(c) }, nil
}

// lagging reports whether a channel is waiting to reconnect although the node is up. Calls on it would fail immediately.
func (p *streamPool) lagging(c *streamChannel) bool {
	return c.conn.GetState() == connectivity.TransientFailure && p.endpoint.state() == connectivity.Ready
}

func (p *streamPool) release(c *streamChannel) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if c.streams--; c.streams > 0 || p.closed {
		return
	}
	delay := p.idleTimeout
	if p.lagging(c) {
		delay = 0
	}
	c.idle = time.AfterFunc(delay, func() { p.closeIfIdle(c) })
}

func (p *streamPool) closeIfIdle(c *streamChannel) {
	p.mu.Lock()
	i := slices.Index(p.channels, c)
	idle := i >= 0 && c.streams == 0
	if idle {
		p.channels = slices.Delete(p.channels, i, i+1)
	}
	p.mu.Unlock()
	if idle {
		c.conn.Close() // Fails only if the channel is already closed.
	}
}

func (p *streamPool) close() error {
	p.mu.Lock()
	defer p.mu.Unlock()
	var errs []error
	for _, c := range p.channels {
		if c.idle != nil {
			c.idle.Stop()
		}
		errs = append(errs, c.conn.Close())
	}
	p.closed, p.channels = true, nil
	return errors.Join(errs...)
}
