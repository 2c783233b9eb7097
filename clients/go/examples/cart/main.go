// Command cart shows two people updating one shopping cart concurrently without losing any items.
package main

import (
	"context"
	"encoding/json"
	"fmt"
	"log"
	"os"

	kindred "github.com/kindred-db/kindred/clients/go"
)

const bucket, key = "default", "cart/7"

func main() {
	endpoints := os.Args[1:]
	if len(endpoints) == 0 {
		endpoints = []string{"127.0.0.1:7400", "127.0.0.1:7401", "127.0.0.1:7402"}
	}
	// Carts are JSON arrays used as sets. Update merges concurrent carts into their union.
	client, err := kindred.NewClient(endpoints, kindred.WithResolver(bucket, kindred.UnionOf[string]()))
	if err != nil {
		log.Fatal(err)
	}
	defer client.Close()
	if err := shop(context.Background(), client); err != nil {
		log.Fatal(err)
	}
}

func shop(ctx context.Context, client *kindred.Client) error {
	first, err := client.Put(ctx, bucket, key, cart("milk"))
	if err != nil {
		return err
	}
	// Ann and Ben have both seen the milk, but not each other's writes, so neither put replaces the other.
	for _, cart := range []kindred.Value{cart("milk", "eggs"), cart("milk", "bread")} {
		if _, err := client.Put(ctx, bucket, key, cart, kindred.WithCausalContext(first.Context)); err != nil {
			return err
		}
	}
	if err := show(ctx, client); err != nil {
		return err
	}

	// Update reads and merges the carts, adds the item, and writes the result with the read's context.
	if _, err := client.Update(ctx, bucket, key, adding("butter")); err != nil {
		return err
	}
	return show(ctx, client)
}

func adding(item string) func(*kindred.Value) (kindred.Change, error) {
	return func(current *kindred.Value) (kindred.Change, error) {
		var items []string
		if current != nil {
			if err := json.Unmarshal(current.Data, &items); err != nil {
				return kindred.Keep(), err
			}
		}
		return kindred.Store(cart(append(items, item)...)), nil
	}
}

func cart(items ...string) kindred.Value {
	data, _ := json.Marshal(items) // Marshaling strings cannot fail.
	return kindred.Value{Data: data, ContentType: "application/json"}
}

func show(ctx context.Context, client *kindred.Client) error {
	result, err := client.Get(ctx, bucket, key)
	if err != nil {
		return err
	}
	switch r := result.(type) {
	case *kindred.Found:
		fmt.Printf("one cart: %s\n", r.Value.Data)
	case *kindred.Conflict:
		fmt.Println(len(r.Versions), "concurrent carts")
	case *kindred.Absent:
		fmt.Println("no cart")
	}
	return nil
}
