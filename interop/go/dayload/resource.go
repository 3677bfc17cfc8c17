// The objects of one resource: their writes, reads and caches. Every response is checked.
package main

import (
	"context"
	"crypto/rand"
	"encoding/binary"
	"fmt"
	"log"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/kubernetes"
)

const (
	// One for each API server.
	cacheCount = 3
	// The cache's CheckerListPageSize.
	pageSize = 10000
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
	caches     []*cache
	// Acknowledged updates.
	updates atomic.Int64
}

type object struct {
	writer   sync.Mutex
	revision atomic.Int64
}

// newResource connects and creates the objects as kube-apiserver does, one per transaction. Larger transactions would
// inflate etcd's memory, because it keeps its last 5,000 entries there.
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

func indexOf(key []byte) int {
	return must(strconv.Atoi(string(key[len(key)-8:])))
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
	// No GetOnFailure: after a conflict, kube-apiserver reads the object from its cache.
	options := kubernetes.PutOptions{LeaseID: lease}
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

func (r *resource) read(key string) kubernetes.GetResponse {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	return must(r.client.Kubernetes.Get(ctx, key, kubernetes.GetOptions{}))
}

// revision asks for the revision of the store as kube-apiserver does, with a Range of a key that does not exist.
func (r *resource) revision() int64 {
	return r.read(strings.TrimSuffix(r.prefix, "/")).Revision
}

// get is a consistent get: it asks for the revision of the store, and waits until a cache has reached it.
func (r *resource) get(n int, due time.Duration, reads *latencies) {
	i, cache := n%len(r.objects), r.caches[n/len(r.objects)%cacheCount]
	acknowledged := r.objects[i].revision.Load()
	revision := r.revision()
	reads.add(due)
	var found int64
	if cache.await(revision) {
		found = cache.objects[i].Load()
	} else if kv := r.read(r.key(i)).KV; kv != nil {
		found = kv.ModRevision
	}
	if min(revision, found) < acknowledged {
		log.Fatalf("%s is at revision %d, but a get at revision %d found %d", r.key(i), acknowledged, revision, found)
	}
}

// list reads all objects as the cache's consistency check does. The lists of clients are served by the cache.
func (r *resource) list() {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	options := []clientv3.OpOption{
		clientv3.WithRange(clientv3.GetPrefixRangeEnd(r.prefix)), clientv3.WithRev(r.revision()), clientv3.WithLimit(pageSize)}
	for start, seen := r.prefix, 0; seen < len(r.objects); {
		page := 0
		for chunk := range must(r.client.GetStream(ctx, start, options...)) {
			if kvs := must(chunk.RangeResponse, chunk.Err()).Kvs; len(kvs) > 0 {
				page += len(kvs)
				start = string(kvs[len(kvs)-1].Key) + "\x00"
			}
		}
		if page != min(pageSize, len(r.objects)-seen) {
			log.Fatalf("%s: a page of %d objects after %d", r.prefix, page, seen)
		}
		seen += page
	}
}

func (r *resource) watch(eventDelays, progressDelays *latencies) {
	for range cacheCount {
		r.caches = append(r.caches, newCache(r, eventDelays, progressDelays))
	}
}

// awaitEvents waits until every cache has an event for each update so far.
func (r *resource) awaitEvents() {
	updates, limit := r.updates.Load(), now()+eventWaitMax
	for _, cache := range r.caches {
		for cache.events.Load() < updates {
			if now() > limit {
				log.Fatalf("a watcher of %s got %d events of %d", r.prefix, cache.events.Load(), updates)
			}
			time.Sleep(time.Millisecond)
		}
	}
}
