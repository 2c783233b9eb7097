package kindred

import (
	"context"
	"net"
	"time"

	"google.golang.org/grpc/resolver"
)

const lookupInterval = time.Second

// lookupHost is a variable so that tests can replace it.
var lookupHost = net.DefaultResolver.LookupHost

// A hostResolver replaces gRPC's DNS resolver, which keeps an old address for 30 seconds and can only be configured for
// the whole process. It looks up a name again after a failed lookup or connection, at most once per lookupInterval.
type hostResolver struct {
	wanted chan struct{}
	stop   context.CancelFunc
}

func (hostResolver) Scheme() string { return "dns" }

func (hostResolver) Build(target resolver.Target, conn resolver.ClientConn, _ resolver.BuildOptions) (resolver.Resolver, error) {
	host, port, err := net.SplitHostPort(target.Endpoint())
	if err != nil {
		return nil, err
	}
	ctx, stop := context.WithCancel(context.Background())
	r, lookup := hostResolver{wanted: make(chan struct{}, 1), stop: stop}, lookupHost
	go func() {
		for {
			hosts, err := lookup(ctx, host)
			var state resolver.State
			for _, each := range hosts {
				state.Addresses = append(state.Addresses, resolver.Address{Addr: net.JoinHostPort(each, port)})
			}
			if err != nil {
				conn.ReportError(err)
			}
			if err != nil || conn.UpdateState(state) != nil {
				r.ResolveNow(resolver.ResolveNowOptions{})
			}
			if !sleep(ctx, lookupInterval) {
				return
			}
			select {
			case <-r.wanted:
			case <-ctx.Done():
				return
			}
		}
	}()
	return r, nil
}

func (r hostResolver) ResolveNow(resolver.ResolveNowOptions) {
	select {
	case r.wanted <- struct{}{}:
	default:
	}
}

func (r hostResolver) Close() { r.stop() }
