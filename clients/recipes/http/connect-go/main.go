// This program resolves a conflict with the official Connect client.
package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"net/http"
	"os"
	"slices"
	"strings"

	"connectrpc.com/connect"

	pb "example/gen/kindred/v1"
	"example/gen/kindred/v1/kindredv1connect"
)

const prefix = "connect-go/"

func main() {
	ctx := context.Background()
	client := kindredv1connect.NewKeyValueServiceClient(http.DefaultClient, os.Args[1])
	key := &pb.Key{Bucket: "default", Key: []byte(prefix + "cart")}

	put := func(text string, seen []byte) []byte {
		request := &pb.PutRequest{Key: key, Value: &pb.Value{Data: []byte(text)}}
		if seen != nil {
			request.Causality = &pb.PutRequest_Context{Context: seen}
		}
		response, err := client.Put(ctx, connect.NewRequest(request))
		check(err)
		return response.Msg.Context
	}
	get := func() (values []string, seen []byte) {
		response, err := client.Get(ctx, connect.NewRequest(&pb.GetRequest{Key: key}))
		check(err)
		for _, version := range response.Msg.Versions {
			values = append(values, string(version.GetValue().GetData()))
		}
		slices.Sort(values)
		return values, response.Msg.Context
	}

	// Two writes with the same context are concurrent, so Kindred keeps both.
	seen := put("milk", nil)
	put("milk,eggs", seen)
	put("milk,bread", seen)

	siblings, seen := get()
	fmt.Println("siblings:", strings.Join(siblings, " "))
	items := slices.Sorted(strings.SplitSeq(strings.Join(siblings, ","), ","))
	put(strings.Join(slices.Compact(items), ","), seen)
	merged, _ := get()
	fmt.Println("merged:", strings.Join(merged, " "))

	keys := &pb.KeyRange{Bucket: "default", Prefix: []byte(prefix)}
	pages, err := client.Scan(ctx, connect.NewRequest(&pb.ScanRequest{Range: keys}))
	check(err)
	defer pages.Close()
	for pages.Receive() {
		for _, row := range pages.Msg().Rows {
			fmt.Println("key:", string(row.Key.Key))
		}
	}
	check(pages.Err())

	missing := &pb.Key{Bucket: "missing", Key: key.Key}
	_, err = client.Put(ctx, connect.NewRequest(&pb.PutRequest{Key: missing, Value: &pb.Value{}}))
	if failure, ok := errors.AsType[*connect.Error](err); ok {
		for _, packed := range failure.Details() {
			message, err := packed.Value()
			check(err)
			if detail, ok := message.(*pb.ErrorDetail); ok {
				fmt.Println("error:", detail.Reason, detail.WriteOutcome)
			}
		}
	}
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
