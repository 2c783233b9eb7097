package kindred

import (
	"context"
	"slices"
	"sync/atomic"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"

	kindredv1 "github.com/kindred-db/kindred/clients/go/gen/kindred/v1"
)

// startNodeIn starts a node that reports the current value of uid, and rejects the calls that name another cluster.
func startNodeIn(t *testing.T, uid *atomic.Value) *fakeNode {
	intercept := func(ctx context.Context, request any, _ *grpc.UnaryServerInfo, handle grpc.UnaryHandler) (any, error) {
		own := uid.Load().(string)
		if _, ok := request.(*kindredv1.ProbeRequest); ok {
			grpc.SetTrailer(ctx, metadata.Pairs(clusterHeader, own))
		} else if named := metadata.ValueFromIncomingContext(ctx, clusterHeader); named != nil && !slices.Contains(named, own) {
			return nil, failing(codes.Unavailable, &kindredv1.ErrorDetail{Field: clusterHeader})
		}
		return handle(ctx, request)
	}
	return startNode(t, func(n *fakeNode) {
		n.identity = 1
		n.serverOptions = []grpc.ServerOption{grpc.UnaryInterceptor(intercept)}
	})
}

func TestKeptConnRecovers(t *testing.T) {
	for name, second := range map[string]string{"after a rebuild": "0a", "after a tie": "0b"} {
		t.Run(name, func(t *testing.T) {
			var uids [2]atomic.Value
			uids[0].Store("0a")
			uids[1].Store(second)
			c := dialNodes(t, []*fakeNode{startNodeIn(t, &uids[0]), startNodeIn(t, &uids[1])})
			stub := kindredv1.NewKeyValueServiceClient(c.Conn())
			succeeds := func() bool {
				_, err := stub.Get(t.Context(), new(kindredv1.GetRequest))
				return err == nil
			}
			if got, want := succeeds(), second == "0a"; got != want {
				t.Fatalf("the first call succeeded: got %v, want %v", got, want)
			}
			uids[0].Store("0c")
			uids[1].Store("0c")
			waitUntil(t, "the stub reaches the new cluster", succeeds)
		})
	}
}
