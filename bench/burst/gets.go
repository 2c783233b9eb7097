// This program sends the gets that main.ts measures.
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"strconv"
	"strings"
	"sync"
	"time"

	kindred "github.com/kindred-db/kindred/clients/go"
)

func main() {
	client, err := kindred.NewClient(strings.Split(os.Args[1], ","), kindred.WithTimeout(2*time.Minute))
	if err != nil {
		log.Fatal(err)
	}
	for callers := 0; ; fmt.Println() {
		if _, err := fmt.Scanln(&callers); err != nil {
			return
		}
		var group sync.WaitGroup
		for first := range callers {
			group.Go(func() {
				for key := first; key < 10_000; key += callers {
					if _, err := client.Get(context.Background(), "default", strconv.Itoa(key)); err != nil {
						log.Fatal(err)
					}
				}
			})
		}
		group.Wait()
	}
}
