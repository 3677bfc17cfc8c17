// The jobs, by name. Each may rely on what those before it in bench/width/width.ts have left.
package main

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
)

const (
	callers  = 64
	pageKeys = 500
)

var (
	ctx       = context.Background()
	all       = clientv3.WithPrefix()
	end       = clientv3.GetPrefixRangeEnd(prefix)
	webClient = &http.Client{Transport: &http.Transport{MaxIdleConnsPerHost: callers}}
)

func (r *run) list(wanted int, options ...clientv3.OpOption) *clientv3.GetResponse {
	response := must(r.Get(ctx, prefix, append(options, all)...))
	expect("listed keys", len(response.Kvs), wanted)
	return response
}

func (r *run) web(method, path string, request any) []byte {
	body := bytes.NewReader(must(json.Marshal(request)))
	response := must(webClient.Do(must(http.NewRequest(method, "http://"+r.endpoint+path, body))))
	defer response.Body.Close()
	expect("the status of "+path, response.StatusCode, http.StatusOK)
	return must(io.ReadAll(response.Body))
}

func receive(events clientv3.WatchChan, wanted int) {
	got := 0
	for response := range events {
		if got += len(must(response, response.Err()).Events); got >= wanted {
			break
		}
	}
	expect("events", got, wanted)
}

func repeat(times int, call func()) { inParallel(1, times, func(int) { call() }) }

var jobs = map[string]func(r *run){
	"fill": func(r *run) {
		inParallel(4*callers, r.keys, func(n int) {
			isNew := clientv3.Compare(clientv3.ModRevision(r.key(n)), "=", 0)
			must(r.Txn(ctx).If(isNew).Then(clientv3.OpPut(r.key(n), r.value(n))).Commit())
		})
	},
	"list whole": func(r *run) { r.list(r.keys) },
	"list in pages": func(r *run) {
		got := 0
		for key, more := prefix, true; more; {
			page := must(r.Get(ctx, key, clientv3.WithRange(end), clientv3.WithLimit(pageKeys)))
			got, more, key = got+len(page.Kvs), page.More, string(page.Kvs[len(page.Kvs)-1].Key)+"\x00"
		}
		expect("listed keys", got, r.keys)
	},
	"list keys": func(r *run) { r.list(r.keys, clientv3.WithKeysOnly()) },
	"count": func(r *run) {
		repeat(20, func() { expect("the count", int(r.list(0, clientv3.WithCountOnly()).Count), r.keys) })
	},
	"newest ten": func(r *run) {
		r.list(10, clientv3.WithLimit(10), clientv3.WithSort(clientv3.SortByModRevision, clientv3.SortDescend))
	},
	"last ten by key": func(r *run) {
		r.list(10, clientv3.WithLimit(10), clientv3.WithSort(clientv3.SortByKey, clientv3.SortDescend))
	},
	"sort by value": func(r *run) {
		rows := r.list(r.keys, clientv3.WithSort(clientv3.SortByValue, clientv3.SortAscend)).Kvs
		for i := 1; i < len(rows); i++ {
			expect("values out of order", max(0, bytes.Compare(rows[i-1].Value, rows[i].Value)), 0)
		}
	},
	"list an old revision": func(r *run) { r.list(r.keys/2, clientv3.WithRev(int64(1+r.keys/2))) },
	"watch from the start": func(r *run) { receive(r.Watch(ctx, prefix, all, clientv3.WithRev(1)), r.keys) },
	"open watches": func(r *run) {
		inParallel(callers, r.keys/10, func(n int) {
			created := <-r.Watch(ctx, r.key(n), clientv3.WithCreatedNotify())
			must(created, created.Err())
		})
	},
	"hash": func(r *run) { must(r.HashKV(ctx, r.endpoint, 0)) },
	"gets": func(r *run) {
		inParallel(callers, r.keys/4, func(n int) { expect("keys", len(must(r.Get(ctx, r.drawnKey(n))).Kvs), 1) })
	},
	"gateway gets": func(r *run) {
		inParallel(16, r.keys/10, func(n int) {
			text := r.web("POST", "/v3/kv/range", map[string][]byte{"key": []byte(r.drawnKey(n))})
			expect("keys", bytes.Count(text, []byte(`"key"`)), 1)
		})
	},
	"gateway list": func(r *run) {
		text := r.web("POST", "/v3/kv/range", map[string][]byte{"key": []byte(prefix), "range_end": []byte(end)})
		expect("listed keys", bytes.Count(text, []byte(`"key"`)), r.keys)
	},
	"gateway puts": func(r *run) {
		inParallel(16, r.keys/10, func(n int) {
			r.web("POST", "/v3/kv/put", map[string][]byte{"key": fmt.Appendf(nil, "/web/%d", n), "value": []byte(r.value(n))})
		})
	},
	"metrics":         func(r *run) { repeat(100, func() { r.web("GET", "/metrics", nil) }) },
	"send a snapshot": func(r *run) { must(io.Copy(io.Discard, must(r.SnapshotWithVersion(ctx)).Snapshot)) },
	"grant leases":    func(r *run) { inParallel(callers, r.keys/10, func(int) { must(r.Grant(ctx, 3600)) }) },
	"list leases":     func(r *run) { repeat(10, func() { expect("leases", len(must(r.Leases(ctx)).Leases), r.keys/10) }) },
	"one lease with many keys": func(r *run) {
		lease := must(r.Grant(ctx, 3600)).ID
		inParallel(callers, r.keys/10, func(n int) { must(r.Put(ctx, "/leased"+r.key(n), "", clientv3.WithLease(lease))) })
		expect("keys", len(must(r.TimeToLive(ctx, lease, clientv3.WithAttachedKeys())).Keys), r.keys/10)
		must(r.Revoke(ctx, lease))
	},
	"values of 1 MB": func(r *run) {
		inParallel(4, max(1, r.keys/1000), func(n int) {
			must(r.Put(ctx, fmt.Sprint("/large/", n), r.text[n:n+1e6]))
			expect("bytes", len(must(r.Get(ctx, fmt.Sprint("/large/", n))).Kvs[0].Value), 1e6)
		})
	},
	"contended lock": func(r *run) {
		inParallel(8, 8, func(int) {
			lock := concurrency.NewMutex(must(concurrency.NewSession(r.Client)), "/lock")
			repeat(max(1, r.keys/1000), func() { must(0, lock.Lock(ctx)); must(0, lock.Unlock(ctx)) })
		})
	},
	"delete a watched prefix": func(r *run) {
		events := r.Watch(ctx, prefix, all, clientv3.WithPrevKV(), clientv3.WithCreatedNotify())
		<-events
		r.startClock()
		must(r.Delete(ctx, prefix, all))
		receive(events, r.keys)
	},
	"compact and defragment": func(r *run) {
		must(r.Compact(ctx, must(r.Put(ctx, "/last", "")).Header.Revision, clientv3.WithCompactPhysical()))
		must(r.Defragment(ctx, r.endpoint))
	},
	"logins": func(r *run) {
		for _, name := range []string{"root", "app"} {
			must(r.RoleAdd(ctx, name))
			must(r.UserAdd(ctx, name, name))
			must(r.UserGrantRole(ctx, name, name))
		}
		must(r.RoleGrantPermission(ctx, "app", "/app/", "/app0", clientv3.PermissionType(clientv3.PermReadWrite)))
		must(r.AuthEnable(ctx))
		r.startClock()
		repeat(10, func() { must(r.Authenticate(ctx, "app", "app")) })
	},
	"puts of a user": func(r *run) {
		client := connect(r.endpoint, "app")
		r.startClock()
		inParallel(callers, r.keys/10, func(n int) { must(client.Put(ctx, "/app"+r.key(n), r.value(n))) })
	},
}
