// Runs one job of the benchmark `width` through clientv3 or the JSON gateway, and prints its seconds. A job must check
// what it gets, so that a server cannot be fast by being wrong.
package main

import (
	"flag"
	"fmt"
	"log"
	"sync"
	"sync/atomic"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
)

type run struct {
	store
	*clientv3.Client
	endpoint string
	began    time.Time
}

// A job calls this after a preparation that is not measured.
func (r *run) startClock() { r.began = time.Now() }

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}

func expect(what string, got, wanted int) {
	if got != wanted {
		log.Fatalf("%s: %d instead of %d", what, got, wanted)
	}
}

// Shares the calls 0 to count among callers that each wait for their responses.
func inParallel(callers, count int, call func(n int)) {
	var next atomic.Int64
	var group sync.WaitGroup
	for range callers {
		group.Go(func() {
			for n := int(next.Add(1)) - 1; n < count; n = int(next.Add(1)) - 1 {
				call(n)
			}
		})
	}
	group.Wait()
}

func connect(endpoint, user string) *clientv3.Client {
	return must(clientv3.New(clientv3.Config{
		Endpoints: []string{endpoint}, DialTimeout: 10 * time.Second, Username: user, Password: user, Logger: zap.NewNop(),
	}))
}

func main() {
	endpoint := flag.String("endpoint", "", "host:port")
	keys := flag.Int("keys", 20_000, "the size of the store")
	seed := flag.Uint64("seed", 1, "draws the keys and values")
	flag.Parse()
	job := jobs[flag.Arg(0)]
	if job == nil {
		log.Fatalf("there is no job %q", flag.Arg(0))
	}
	r := &run{store: newStore(*seed, *keys), Client: connect(*endpoint, ""), endpoint: *endpoint}
	r.startClock()
	job(r)
	fmt.Println(time.Since(r.began).Seconds())
}
