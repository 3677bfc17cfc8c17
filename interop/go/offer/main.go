// Offers a load to a cluster through clientv3, and counts what is answered in time. Each line of its input is a Phase in
// JSON, which it answers with a Result. Meanwhile a second client writes a Kubernetes lease and reads the key of
// kube-apiserver's readiness probe.
package main

import (
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"log"
	"os"
	"runtime/debug"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"go.etcd.io/etcd/client/pkg/v3/transport"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
)

// A Phase has either Workers, each of which waits for its answer, or a Rate that does not depend on the answers.
type Phase struct {
	Workers int
	// If set, the workers share this many calls, and the phase ends with the last of them.
	Calls int64
	// Calls per second.
	Rate float64
	// In seconds. Answers are counted for Seconds, after Settle.
	Deadline, Settle, Seconds float64
}

type Result struct {
	// Per second of the counted part.
	Answered float64 `json:"answered"`
	// Calls of the whole phase.
	InTime       int64 `json:"inTime"`
	Rejected     int64 `json:"rejected"`
	Failed       int64 `json:"failed"`
	FailedLeases int64 `json:"failedLeases"`
	FailedProbes int64 `json:"failedProbes"`
}

const (
	listedKeys, listedBytes = 500, 1000
	txnPuts, txnBytes       = 100, 50
	putBytes, largePutBytes = 100, 10_000
	updateBytes             = 1000
	importBytes             = 1000
	writtenKeys             = 1000
	// kube-scheduler's timeout for its lease, and kube-apiserver's for its probe.
	leaseTimeout, probeTimeout = 5 * time.Second, 2 * time.Second
)

var background = context.Background()

type call func(ctx context.Context, n int64) error

func main() {
	endpoints := flag.String("endpoints", "127.0.0.1:2379", "the members, separated by commas")
	var files transport.TLSInfo
	flag.StringVar(&files.TrustedCAFile, "cacert", "", "CA of the servers")
	flag.StringVar(&files.CertFile, "cert", "", "client certificate")
	flag.StringVar(&files.KeyFile, "key", "", "its key")
	kind := flag.String("calls", "puts", "lists, transactions, updates, large-puts, imports or puts")
	flag.Parse()
	// The client shares the CPUs with the servers.
	debug.SetGCPercent(400)

	config := clientv3.Config{Endpoints: strings.Split(*endpoints, ","), Logger: zap.NewNop()}
	if !files.Empty() {
		config.TLS = must(files.ClientConfig())
	}
	flood, others := callOf(*kind, must(clientv3.New(config))), must(clientv3.New(config))
	for input := json.NewDecoder(os.Stdin); input.More(); {
		var phase Phase
		must(0, input.Decode(&phase))
		json.NewEncoder(os.Stdout).Encode(run(phase, flood, others))
	}
}

func callOf(kind string, client *clientv3.Client) call {
	key := func(n int64) string { return fmt.Sprintf("/registry/events/default/%06d", n%writtenKeys) }
	put := func(bytes int) call {
		value := strings.Repeat("v", bytes)
		return func(ctx context.Context, n int64) error { return second(client.Put(ctx, key(n), value)) }
	}
	switch kind {
	case "puts":
		return put(putBytes)
	case "large-puts":
		return put(largePutBytes)
	case "imports":
		value := strings.Repeat("v", importBytes)
		return func(ctx context.Context, n int64) error {
			return second(client.Put(ctx, fmt.Sprintf("/registry/pods/default/%08d", n), value))
		}
	case "updates":
		value := strings.Repeat("v", updateBytes)
		return func(ctx context.Context, n int64) error {
			always := clientv3.Compare(clientv3.ModRevision(key(n)), ">", -1)
			return second(client.Txn(ctx).If(always).Then(clientv3.OpPut(key(n), value)).Else(clientv3.OpGet(key(n))).Commit())
		}
	case "transactions":
		var puts []clientv3.Op
		for n := range int64(txnPuts) {
			puts = append(puts, clientv3.OpPut(key(n), strings.Repeat("v", txnBytes)))
		}
		return func(ctx context.Context, _ int64) error { return second(client.Txn(ctx).Then(puts...).Commit()) }
	case "lists":
		for n := range listedKeys {
			must(client.Put(background, fmt.Sprintf("/registry/pods/default/%06d", n), strings.Repeat("v", listedBytes)))
		}
		return func(ctx context.Context, _ int64) error {
			return second(client.Get(ctx, "/registry/pods/", clientv3.WithPrefix()))
		}
	}
	log.Fatalf("there are no calls %q", kind)
	return nil
}

func run(phase Phase, flood call, others *clientv3.Client) (result Result) {
	began := time.Now()
	elapsed := func() float64 { return time.Since(began).Seconds() }
	endsAt := phase.Settle + phase.Seconds
	running, stop := context.WithCancel(background)
	var all sync.WaitGroup
	var sent, answered, taken, working atomic.Int64

	one := func() {
		ctx, cancel := context.WithTimeout(running, time.Duration(phase.Deadline*float64(time.Second)))
		defer cancel()
		switch err, now := flood(ctx, sent.Add(1)), elapsed(); {
		case errors.Is(err, rpctypes.ErrTooManyRequests):
			atomic.AddInt64(&result.Rejected, 1)
		case err != nil && running.Err() == nil:
			atomic.AddInt64(&result.Failed, 1)
		case err == nil:
			atomic.AddInt64(&result.InTime, 1)
			if now >= phase.Settle && now < endsAt {
				answered.Add(1)
			}
		}
	}
	repeat := func(failures *int64, timeout time.Duration, call func(context.Context) error) {
		for running.Err() == nil {
			ctx, cancel := context.WithTimeout(running, timeout)
			if call(ctx) != nil && running.Err() == nil {
				*failures++
			}
			cancel()
			time.Sleep(200 * time.Millisecond)
		}
	}
	all.Go(func() {
		repeat(&result.FailedLeases, leaseTimeout, func(ctx context.Context) error {
			return second(others.Put(ctx, "/registry/leases/kube-node-lease/node", "renewed"))
		})
	})
	all.Go(func() {
		repeat(&result.FailedProbes, probeTimeout, func(ctx context.Context) error {
			return second(others.Get(ctx, "/registry/health"))
		})
	})
	working.Store(int64(phase.Workers))
	for range phase.Workers {
		all.Go(func() {
			defer working.Add(-1)
			for running.Err() == nil && (phase.Calls == 0 || taken.Add(1) <= phase.Calls) {
				one()
			}
		})
	}
	for started := 0.0; elapsed() < endsAt && (phase.Calls == 0 || working.Load() > 0); time.Sleep(5 * time.Millisecond) {
		for due := phase.Rate * elapsed(); started < due; started++ {
			all.Go(one)
		}
	}
	stop()
	all.Wait()
	result.Answered = float64(answered.Load()) / phase.Seconds
	return result
}

func second[T any](_ T, err error) error { return err }

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}
