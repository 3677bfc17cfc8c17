// Loads a cluster as three API servers of Kubernetes 1.38 do, in an open loop: time counts from when a request was due,
// so a pause of the server counts for every request that it delays. For each rate it prints the line "start" and
// then its measurements as a line of JSON. A failed call, a wrong response or a missing event fails the run.
// SIGTERM ends the measurement early.
package main

import (
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"log"
	"math/rand/v2"
	"os"
	"os/signal"
	"runtime/debug"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"

	"go.etcd.io/etcd/client/pkg/v3/transport"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
)

const (
	leaseBytes = 500
	podBytes   = 5000
	eventBytes = 700
	// kube-apiserver's default limits, for reads and writes together. Further requests wait, and that time counts.
	inFlightMax = 600
	// Lists, and compactions, in each measurement of a busy day.
	choreCount = 3
)

var (
	ctx   = context.Background()
	epoch = time.Now()
)

func now() time.Duration { return time.Since(epoch) }

type controlPlane struct {
	leases, pods, events   *resource
	eventLease             clientv3.LeaseID
	random                 *rand.Rand
	stopping               context.Context
	compactor              sync.Mutex
	compacted              int64
	writes, reads, watches latencies
	// A get is a read and then the wait for a cache, which a progress notification or an event ends.
	gets, notifications latencies
	// How late the generator was. It is part of every other latency.
	lags latencies
}

func main() {
	endpoints := flag.String("endpoints", "127.0.0.1:2379", "the members, separated by commas")
	var files transport.TLSInfo
	flag.StringVar(&files.TrustedCAFile, "cacert", "", "CA of the servers")
	flag.StringVar(&files.CertFile, "cert", "", "client certificate")
	flag.StringVar(&files.KeyFile, "key", "", "its key")
	pods := flag.Int("pods", 20000, "number of pods")
	nodes := flag.Int("nodes", 5000, "number of nodes, each with a Lease object")
	compaction := flag.Duration("compaction-interval", 5*time.Minute, "as kube-apiserver's --etcd-compaction-interval")
	hold := flag.Bool("hold", false, "after the fill, print \"filled PID\" and wait for SIGUSR1")
	rates := flag.String("rates", "300", "requests per second, separated by commas: one measurement each")
	leadIn := flag.String("lead-in", "", "phases such as \"15/30s 200/20s\" that come first; each prints \"lead-in JSON\" at its end")
	warmUp := flag.Duration("warm-up", 5*time.Second, "before each measurement, at its rate")
	duration := flag.Duration("duration", 30*time.Second, "of each measurement")
	busy := flag.Bool("busy", false, "also list the pods in pages, and compact")
	flag.Parse()
	// The client shares the CPUs with the servers.
	debug.SetGCPercent(800)

	config := clientv3.Config{Endpoints: strings.Split(*endpoints, ","), Logger: zap.NewNop()}
	if files.TrustedCAFile != "" {
		config.TLS = must(files.ClientConfig())
	}
	c := &controlPlane{
		pods:   newResource(config, "pods", *pods, podBytes),
		leases: newResource(config, "leases", *nodes, leaseBytes),
		events: newResource(config, "events", 0, eventBytes),
		// Every server gets the same requests at the same times.
		random: rand.New(rand.NewPCG(1, 1)),
	}
	c.eventLease = must(c.events.client.Grant(ctx, 24*3600)).ID
	c.pods.watch(&c.watches, &c.notifications)
	c.leases.watch(&c.watches, &c.notifications)
	if *hold {
		released := make(chan os.Signal, 1)
		signal.Notify(released, syscall.SIGUSR1)
		fmt.Println("filled", os.Getpid())
		<-released
	}
	stopping, cancel := signal.NotifyContext(ctx, syscall.SIGTERM)
	defer cancel()
	c.stopping = stopping
	go c.compactEvery(*compaction)
	for phase := range strings.FieldsSeq(*leadIn) {
		rate, length, _ := strings.Cut(phase, "/")
		found := c.measure(must(strconv.ParseFloat(rate, 64)), must(time.ParseDuration(length)), *busy)
		fmt.Printf("lead-in %s\n", must(json.Marshal(found)))
	}
	for text := range strings.SplitSeq(*rates, ",") {
		rate := must(strconv.ParseFloat(text, 64))
		c.measure(rate, *warmUp, false)
		fmt.Println("start")
		json.NewEncoder(os.Stdout).Encode(c.measure(rate, *duration, *busy))
	}
}

// measure returns the number of requests, and latencies in milliseconds.
func (c *controlPlane) measure(rate float64, duration time.Duration, busy bool) map[string]float64 {
	var group sync.WaitGroup
	var lists latencies
	if busy {
		group.Go(func() { c.chores(duration/choreCount, &lists) })
	}
	inFlight := make(chan struct{}, inFlightMax)
	requests := 0
	due := now()
	for ; requests < int(rate*duration.Seconds()) && c.stopping.Err() == nil; requests++ {
		// Independent clients form a Poisson process.
		due += time.Duration(c.random.ExpFloat64() / rate * float64(time.Second))
		request := c.nextRequest(due)
		sleepUntil(due)
		c.lags.add(due)
		inFlight <- struct{}{}
		group.Go(func() {
			request()
			<-inFlight
		})
	}
	group.Wait()
	c.pods.awaitEvents()
	c.leases.awaitEvents()

	found := map[string]float64{"requests": float64(requests)}
	c.writes.drain(found, quantiles{"writeP50": 0.5, "writeP99": 0.99, "writeP999": 0.999, "writeMax": 1})
	c.reads.drain(found, quantiles{"readP50": 0.5, "readP99": 0.99})
	c.watches.drain(found, quantiles{"watchDelay": 0.5, "watchDelayP99": 0.99})
	c.gets.drain(found, quantiles{"consistentGetP50": 0.5, "consistentGetP99": 0.99})
	c.notifications.drain(found, quantiles{"progressDelay": 0.5, "progressDelayP99": 0.99})
	c.lags.drain(found, quantiles{"lagP99": 0.99})
	lists.drain(found, quantiles{"list": 0.5})
	return found
}

func (c *controlPlane) nextRequest(due time.Duration) func() {
	n := c.random.Int()
	switch tenth := c.random.IntN(10); {
	case tenth < 5:
		return func() { c.leases.update(n, due); c.writes.add(due) }
	case tenth < 7:
		return func() { c.pods.update(n, due); c.writes.add(due) }
	case tenth < 8:
		// The epoch makes the key unique even on a server that has run this load before.
		return func() { c.events.put(n^epoch.Nanosecond(), 0, c.eventLease, due); c.writes.add(due) }
	default:
		return func() { c.pods.get(n, due, &c.reads); c.gets.add(due) }
	}
}

// chores lists all pods early in each interval, and later compacts up to the interval's start.
func (c *controlPlane) chores(interval time.Duration, lists *latencies) {
	for range choreCount {
		start, revision := now(), c.pods.revision()
		time.Sleep(interval / 5)
		began := now()
		c.pods.list()
		lists.add(began)
		time.Sleep(start + interval*7/10 - now())
		c.compact(revision)
		time.Sleep(start + interval - now())
	}
}

// compactEvery compacts as kube-apiserver does: after each interval, up to the revision at its start.
func (c *controlPlane) compactEvery(interval time.Duration) {
	for {
		revision := c.pods.revision()
		time.Sleep(interval)
		c.compact(revision)
	}
}

func (c *controlPlane) compact(revision int64) {
	c.compactor.Lock()
	defer c.compactor.Unlock()
	// A watcher that is behind the compaction would correctly be cancelled.
	c.pods.awaitEvents()
	c.leases.awaitEvents()
	if revision > c.compacted {
		must(c.events.client.Compact(ctx, revision))
		c.compacted = revision
	}
}

// sleepUntil avoids time.Sleep, which is up to a millisecond late, which is as long as a request takes.
func sleepUntil(due time.Duration) {
	for left := due - now(); left > 0; left = due - now() {
		span := syscall.NsecToTimespec(int64(left))
		syscall.Nanosleep(&span, nil)
	}
}

type quantiles map[string]float64

type latencies struct {
	sync.Mutex
	all []time.Duration
}

func (l *latencies) add(since time.Duration) {
	elapsed := now() - since
	l.Lock()
	defer l.Unlock()
	l.all = append(l.all, elapsed)
}

// drain writes the quantiles to found, and discards the samples.
func (l *latencies) drain(found map[string]float64, wanted quantiles) {
	l.Lock()
	defer l.Unlock()
	if len(l.all) == 0 {
		return
	}
	slices.Sort(l.all)
	for name, quantile := range wanted {
		found[name] = l.all[int(quantile*float64(len(l.all)-1))].Seconds() * 1000
	}
	l.all = l.all[:0]
}

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}
