// The watch cache of one API server for one resource, as in k8s.io/apiserver v0.38.0 (pkg/storage/cacher). It keeps
// only revisions. An event that is out of order, or that a progress notification has overtaken, fails the run.
package main

import (
	"context"
	"encoding/binary"
	"log"
	"sync"
	"sync/atomic"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
)

const (
	// The cache's progressRequestPeriod: the shortest time between two progress requests.
	progressPeriod = 100 * time.Millisecond
	// The cache's blockTimeout, after which a get reads the store instead.
	freshWaitMax = 3 * time.Second
)

type cache struct {
	watcher clientv3.Watcher
	// A progress request must have the context of its watch to travel on the same stream.
	stream context.Context
	events atomic.Int64
	// The revision of each object's last event.
	objects []atomic.Int64

	mutex    sync.Mutex
	revision int64
	// The gets that wait, and the revision that each needs.
	waiters   map[chan struct{}]int64
	hasWaiter *sync.Cond
	// When the oldest unanswered progress request was sent, or 0.
	requested time.Duration
}

// newCache starts a watch on a stream of its own. No object may be written until it returns.
func newCache(r *resource, eventDelays, progressDelays *latencies) *cache {
	c := &cache{
		watcher:  clientv3.NewWatcher(r.client.Client),
		stream:   clientv3.WithRequireLeader(ctx),
		objects:  make([]atomic.Int64, len(r.objects)),
		revision: r.revision(),
		waiters:  map[chan struct{}]int64{},
	}
	c.hasWaiter = sync.NewCond(&c.mutex)
	for i := range r.objects {
		c.objects[i].Store(r.objects[i].revision.Load())
	}
	responses := c.watcher.Watch(
		c.stream, r.prefix, clientv3.WithPrefix(), clientv3.WithProgressNotify(), clientv3.WithRev(c.revision+1))
	go func() {
		last := c.revision
		for response := range responses {
			for _, event := range must(response.Events, response.Err()) {
				// Revisions must rise, so that a repeated event cannot make up for a missing one.
				if event.Kv.ModRevision <= last || len(event.Kv.Value) != r.valueBytes {
					log.Fatalf("%s: the event after revision %d is out of order or cut short", event.Kv.Key, last)
				}
				last = event.Kv.ModRevision
				c.objects[indexOf(event.Kv.Key)].Store(last)
				eventDelays.add(time.Duration(binary.BigEndian.Uint64(event.Kv.Value)))
				c.events.Add(1)
			}
			if response.IsProgressNotify() {
				last = max(last, response.Header.Revision)
				c.answered(progressDelays)
			}
			c.advance(last)
		}
		log.Fatalf("a watch of %s has ended", r.prefix)
	}()
	go c.requestProgress()
	return c
}

func (c *cache) advance(revision int64) {
	c.mutex.Lock()
	defer c.mutex.Unlock()
	c.revision = revision
	for fresh, needed := range c.waiters {
		if needed <= revision {
			close(fresh)
			delete(c.waiters, fresh)
		}
	}
}

// await reports whether the cache has reached the revision in time.
func (c *cache) await(revision int64) bool {
	c.mutex.Lock()
	if c.revision >= revision {
		c.mutex.Unlock()
		return true
	}
	fresh := make(chan struct{})
	c.waiters[fresh] = revision
	c.hasWaiter.Signal()
	c.mutex.Unlock()
	select {
	case <-fresh:
		return true
	case <-time.After(freshWaitMax):
		c.mutex.Lock()
		defer c.mutex.Unlock()
		delete(c.waiters, fresh)
		return false
	}
}

// requestProgress asks for a progress notification whenever a get waits, but at most once per period.
func (c *cache) requestProgress() {
	for {
		c.mutex.Lock()
		for len(c.waiters) == 0 {
			c.hasWaiter.Wait()
		}
		if c.requested == 0 {
			c.requested = now()
		}
		c.mutex.Unlock()
		if err := c.watcher.RequestProgress(c.stream); err != nil {
			log.Fatal(err)
		}
		time.Sleep(progressPeriod)
	}
}

// answered counts from the oldest unanswered request, so a request that the server ignores counts as a delay.
func (c *cache) answered(delays *latencies) {
	c.mutex.Lock()
	defer c.mutex.Unlock()
	if c.requested != 0 {
		delays.add(c.requested)
		c.requested = 0
	}
}
