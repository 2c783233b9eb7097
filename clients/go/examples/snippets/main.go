// Command snippets has a short example of each feature, including those that README.md shows.
package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"time"

	kindred "github.com/kindred-db/kindred/clients/go"
)

type Profile struct{ Name string }

func profiles(ctx context.Context, client *kindred.Client) error {
	users := kindred.NewBucket[Profile](client, "default").WithResolver(kindred.LastValue)
	if err := users.Put(ctx, "user/ann", Profile{Name: "Ann"}, kindred.WithTTL(time.Hour)); err != nil {
		return err
	}
	for user, err := range users.List(ctx, "user/") {
		if err != nil {
			return err
		}
		fmt.Println(user.Key, user.Value.Name)
	}
	_, err := users.DeletePrefix(ctx, "user/")
	return err
}

func read(ctx context.Context, client *kindred.Client) error {
	result, err := client.Get(ctx, "default", "cart/7", kindred.WithConsistency(kindred.One))
	if err != nil {
		return err
	}
	if found, ok := result.(*kindred.Found); ok {
		fmt.Printf("%s\n", found.Value.Data)
	}
	return nil
}

func visit(ctx context.Context, client *kindred.Client, name string) error {
	visits, err := client.Counter("default", "visits").Add(ctx, 1)
	if err != nil {
		return err
	}
	visitors := client.Set("default", "visitors")
	if err := visitors.Add(ctx, name); err != nil {
		return err
	}
	names, err := visitors.Members(ctx)
	if err != nil {
		return err
	}
	fmt.Println(visits, "visits by", names)
	return nil
}

func lead(ctx context.Context, client *kindred.Client, work func(ctx context.Context, token uint64) error) error {
	lock, err := client.Lock(ctx, "locks", "reports") // Blocks until the lock is free.
	if err != nil {
		return err
	}
	defer lock.Release()
	ctx, cancel := lock.Context(ctx) // Canceled if the lock is lost.
	defer cancel()
	return work(ctx, lock.Token())
}

func explain(err error) {
	var failed *kindred.Error
	switch {
	case errors.Is(err, kindred.ErrOutcomeUnknown):
		log.Println("the write may have been applied; retry it with the same request ID")
	case errors.Is(err, kindred.ErrNotEnoughReplicas):
		log.Println("too few replicas are up for the consistency level; nothing was written")
	case errors.As(err, &failed):
		log.Println(failed.Code, failed.Reason, failed.Outcome, failed.Attempts)
	}
}

func rename(ctx context.Context, client *kindred.Client, name string) (kindred.GetResult, error) {
	session := client.Session()
	value := kindred.Value{Data: []byte(name)}
	if _, err := session.Put(ctx, "default", "profile/7", value, kindred.WithConsistency(kindred.One)); err != nil {
		return nil, err
	}
	return session.Get(ctx, "default", "profile/7", kindred.WithConsistency(kindred.One)) // Returns name or a newer value.
}

func load(ctx context.Context, client *kindred.Client, rows []kindred.Value) error {
	pipeline := client.Pipeline()
	defer pipeline.Close()
	var writes []*kindred.Future[*kindred.WriteResult]
	for i, row := range rows {
		// Put blocks only when 1,024 operations are outstanding.
		writes = append(writes, pipeline.Put(ctx, "default", fmt.Sprint("row/", i), row))
	}
	for _, write := range writes {
		if _, err := write.Wait(ctx); err != nil {
			return err
		}
	}
	return nil
}

func orders(ctx context.Context, client *kindred.Client) error {
	for key, err := range client.Scan("default", kindred.WithPrefix("order/")).All(ctx) {
		if err != nil {
			return err
		}
		fmt.Println(key)
	}
	for event, err := range client.Watch("default", kindred.WithPrefix("order/")).All(ctx) {
		if err != nil {
			return err
		}
		switch e := event.(type) {
		case *kindred.KeyChange:
			fmt.Println(e.Key, "has changed")
		case *kindred.Gap:
			fmt.Println("changes may be missing: scan again after *kindred.Synced")
		}
	}
	return nil
}

func visits(ctx context.Context, client *kindred.Client) error {
	ann := "default/visits/ann" // The group "visits/ann" in the bucket "default".
	for _, day := range []string{"2026-01-02", "2026-01-01"} {
		if _, err := client.Put(ctx, ann, day, kindred.Value{Data: []byte("one page")}); err != nil {
			return err
		}
	}
	// The scan yields 2026-01-01 first. WithReverse would yield it last.
	for day, err := range client.Scan(ann, kindred.WithEnd("2026-02")).All(ctx) {
		if err != nil {
			return err
		}
		if _, err := client.Delete(ctx, ann, day); err != nil {
			return err
		}
	}
	return nil
}

func undo(ctx context.Context, flags *kindred.Bucket[bool]) error {
	mirror, err := flags.Mirror(ctx, "flags/") // ctx limits only the first load.
	if err != nil {
		return err
	}
	defer mirror.Close()
	if enabled, found, err := mirror.Get("flags/checkout"); enabled || !found {
		return err
	}
	_, err = flags.Revert(ctx, "flags/checkout") // Undoes the latest write.
	return err
}

func main() {
	ctx := context.Background()
	client, err := kindred.FromEnv()
	if err != nil {
		log.Fatal(err)
	}
	defer client.Close()
	if _, err := rename(ctx, client, "Ann"); err != nil {
		explain(err)
	}
	work := func(ctx context.Context, token uint64) error { return read(ctx, client) }
	rows := []kindred.Value{{Data: []byte("one")}}
	brief, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	if err := orders(brief, client); !errors.Is(err, context.DeadlineExceeded) {
		explain(err)
	}
	if _, err := client.EnsureBucketWithHistory(ctx, "go-flags", kindred.BucketSettings{}, kindred.HistorySettings{Writes: 20}); err != nil {
		explain(err)
	}
	if err := undo(ctx, kindred.NewBucket[bool](client, "go-flags")); err != nil {
		explain(err)
	}
	if err := errors.Join(profiles(ctx, client), visits(ctx, client), visit(ctx, client, "Ann"), read(ctx, client), lead(ctx, client, work), load(ctx, client, rows)); err != nil {
		explain(err)
	}
}
