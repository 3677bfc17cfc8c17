// The objects of one resource: their writes, reads and watchers. Every response is checked.
package main

import (
	"context"
	"crypto/rand"
	"encoding/binary"
	"fmt"
	"log"
	"sync"
	"sync/atomic"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/kubernetes"
)

const (
	watcherCount = 3
	pageSize     = 500
	// Enough for a short fill, but few enough that the fill does not determine peak memory.
	fillCallers  = 32
	eventWaitMax = 30 * time.Second
	// kube-apiserver's default --request-timeout. The deadline travels with each call, and the server must watch it.
	requestTimeout = time.Minute
)

// resource is one kind of object, with a client of its own as in kube-apiserver.
type resource struct {
	client     *kubernetes.Client
	prefix     string
	valueBytes int
	objects    []object
	// Acknowledged updates, and the events that each watcher got.
	updates atomic.Int64
	seen    [watcherCount]atomic.Int64
}

type object struct {
	writer   sync.Mutex
	revision atomic.Int64
}

// newResource connects and creates the objects as kube-apiserver does, one per transaction. Larger transactions
// would inflate etcd's memory, because it keeps its last 5,000 entries there (decision 180).
func newResource(config clientv3.Config, name string, count, valueBytes int) *resource {
	r := &resource{
		client:     must(kubernetes.New(config)),
		prefix:     "/registry/" + name + "/",
		valueBytes: valueBytes,
		objects:    make([]object, count),
	}
	var group sync.WaitGroup
	for caller := range fillCallers {
		group.Go(func() {
			for i := caller; i < count; i += fillCallers {
				r.objects[i].revision.Store(r.put(i, 0, clientv3.NoLease, 0))
			}
		})
	}
	group.Wait()
	return r
}

func (r *resource) key(i int) string {
	return fmt.Sprintf("%snamespace-%02d/object-%08d", r.prefix, i%100, i)
}

// value is random, so that nothing can compress it. Its start tells the watchers when the write was due.
func (r *resource) value(due time.Duration) []byte {
	value := make([]byte, r.valueBytes)
	rand.Read(value)
	binary.BigEndian.PutUint64(value, uint64(due))
	return value
}

func (r *resource) put(i int, expected int64, lease clientv3.LeaseID, due time.Duration) int64 {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	options := kubernetes.PutOptions{GetOnFailure: expected != 0, LeaseID: lease}
	response := must(r.client.OptimisticPut(ctx, r.key(i), r.value(due), expected, options))
	if !response.Succeeded {
		log.Fatalf("%s is not at revision %d", r.key(i), expected)
	}
	return response.Revision
}

func (r *resource) update(n int, due time.Duration) {
	i := n % len(r.objects)
	object := &r.objects[i]
	object.writer.Lock()
	defer object.writer.Unlock()
	object.revision.Store(r.put(i, object.revision.Load(), clientv3.NoLease, due))
	r.updates.Add(1)
}

// get returns the revision of the store.
func (r *resource) get(n int) int64 {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	i := n % len(r.objects)
	acknowledged := r.objects[i].revision.Load()
	response := must(r.client.Kubernetes.Get(ctx, r.key(i), kubernetes.GetOptions{}))
	if kv := response.KV; kv == nil || kv.ModRevision < acknowledged || len(kv.Value) != r.valueBytes {
		log.Fatalf("%s is missing, cut short or older than revision %d", r.key(i), acknowledged)
	}
	return response.Revision
}

func (r *resource) list() {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	options := kubernetes.ListOptions{Limit: pageSize}
	for seen := 0; seen < len(r.objects); {
		page := must(r.client.List(ctx, r.prefix, options))
		if len(page.Kvs) != min(pageSize, len(r.objects)-seen) {
			log.Fatalf("%s: a page of %d objects after %d", r.prefix, len(page.Kvs), seen)
		}
		if seen == 0 {
			options.Revision = page.Revision
		}
		seen += len(page.Kvs)
		options.Continue = string(page.Kvs[len(page.Kvs)-1].Key) + "\x00"
	}
}

// watch starts the watchers, each on a stream of its own. Their revisions must rise, so a repeated event cannot
// make up for a missing one.
func (r *resource) watch(delays *latencies) {
	for watcher := range r.seen {
		last := r.get(0)
		responses := clientv3.NewWatcher(r.client.Client).Watch(
			clientv3.WithRequireLeader(ctx), r.prefix, clientv3.WithPrefix(), clientv3.WithPrevKV(), clientv3.WithRev(last+1))
		go func() {
			for response := range responses {
				for _, event := range must(response.Events, response.Err()) {
					if event.Kv.ModRevision <= last || event.PrevKv == nil || event.PrevKv.Version != event.Kv.Version-1 {
						log.Fatalf("%s: the event after revision %d is out of order or is missing its previous value", event.Kv.Key, last)
					}
					last = event.Kv.ModRevision
					delays.add(time.Duration(binary.BigEndian.Uint64(event.Kv.Value)))
					r.seen[watcher].Add(1)
				}
			}
			log.Fatalf("a watch of %s has ended", r.prefix)
		}()
	}
}

// awaitEvents waits until every watcher has an event for each update so far.
func (r *resource) awaitEvents() {
	updates, limit := r.updates.Load(), now()+eventWaitMax
	for watcher := range r.seen {
		for r.seen[watcher].Load() < updates {
			if now() > limit {
				log.Fatalf("a watcher of %s got %d events of %d", r.prefix, r.seen[watcher].Load(), updates)
			}
			time.Sleep(time.Millisecond)
		}
	}
}
