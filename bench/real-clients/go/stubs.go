package main

import (
	"context"
	"sync/atomic"
	"time"

	kv "github.com/kindred-db/kindred/clients/go/gen/kindred/v1"
	"go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
)

// connectStubs returns a store without get. It uses generated stubs, and sends each call to the next node.
func connectStubs(isEtcd bool, endpoints []string) (store, error) {
	var connections []*grpc.ClientConn
	for _, endpoint := range endpoints {
		connection, err := grpc.NewClient("passthrough:///"+endpoint, grpc.WithTransportCredentials(insecure.NewCredentials()), grpc.WithNoProxy())
		if err != nil {
			return store{}, err
		}
		connections = append(connections, connection)
	}
	var calls atomic.Int64
	next := func() *grpc.ClientConn { return connections[int(calls.Add(1))%len(connections)] }
	put := func(bucket, key string, value []byte) error {
		connection := next()
		ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
		defer cancel()
		if isEtcd {
			return errorOf(etcdserverpb.NewKVClient(connection).Put(ctx, &etcdserverpb.PutRequest{Key: []byte(key), Value: value}))
		}
		request := &kv.PutRequest{Key: &kv.Key{Bucket: bucket, Key: []byte(key)}, Value: &kv.Value{Data: value}}
		return errorOf(kv.NewKeyValueServiceClient(connection).Put(ctx, request))
	}
	return store{put: put, nextConnection: next}, nil
}
