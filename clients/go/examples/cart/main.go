// Command cart adds items to a shopping cart that expires after an hour.
package main

import (
	"context"
	"fmt"
	"log"
	"time"

	kindred "github.com/kindred-db/kindred/clients/go"
)

type Cart struct {
	Items []string `json:"items"`
}

func main() {
	client, err := kindred.FromEnv() // Reads KINDRED_ENDPOINT. The default is 127.0.0.1:7400.
	if err != nil {
		log.Fatal(err)
	}
	defer client.Close()
	if err := shop(context.Background(), client); err != nil {
		log.Fatal(err)
	}
}

func shop(ctx context.Context, client *kindred.Client) error {
	// In a linearizable bucket, concurrent updates of a key are applied one after another.
	settings := kindred.BucketSettings{ConflictPolicy: kindred.PolicyLinearizable}
	if _, err := client.EnsureBucket(ctx, "go-carts", settings); err != nil {
		return err
	}
	carts := kindred.NewBucket[Cart](client, "go-carts")
	if err := carts.Put(ctx, "ann", Cart{Items: []string{"milk"}}, kindred.WithTTL(time.Hour)); err != nil {
		return err
	}
	cart, err := carts.Update(ctx, "ann", func(cart Cart, found bool) (Cart, error) {
		cart.Items = append(cart.Items, "eggs")
		return cart, nil
	})
	if err != nil {
		return err
	}
	fmt.Println("Ann's cart:", cart.Items)
	return nil
}
