package kindred_test

import (
	"context"
	"fmt"
	"log"

	kindred "github.com/kindred-db/kindred/clients/go"
)

func transfer(ctx context.Context, client *kindred.Client, from, to string, amount int64) (bool, error) {
	result, err := client.Transaction("bank").
		CheckAtLeast(from, amount).
		Add(from, -amount).Add(to, amount).
		Commit(ctx)
	return result.Applied, err
}

func ExampleClient_Transaction() {
	client, err := kindred.NewClient(endpoints)
	if err != nil {
		log.Fatal(err)
	}
	defer client.Close()
	ctx := context.Background()
	if _, err := client.EnsureBucket(ctx, "bank", kindred.BucketSettings{ConflictPolicy: kindred.PolicyLinearizable}); err != nil {
		log.Fatal(err)
	}
	if _, err := client.Counter("bank", "ann").Add(ctx, 50); err != nil {
		log.Fatal(err)
	}
	fmt.Println(transfer(ctx, client, "ann", "ben", 30))
	fmt.Println(transfer(ctx, client, "ann", "ben", 30))
	// Output:
	// true <nil>
	// false <nil>
}
