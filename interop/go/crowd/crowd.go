// The crowds. Every client uses all members through clientv3's own balancing, reconnects and retries, and says since when
// it has been waiting. No client ever gives up.
package main

import (
	"context"
	cryptorand "crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"math/rand/v2"
	"os"
	"sync"
	"sync/atomic"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
)

const (
	// Each has a connection to every member. With one for each caller, two cores would only measure TLS handshakes.
	clientCount = 100
	// etcdctl's default. A list has kube-apiserver's minute.
	callTimeout, listTimeout = 5 * time.Second, time.Minute
	retryMin, retryMax       = 250 * time.Millisecond, 2 * time.Second

	writerCount, writePeriod = 3000, 5 * time.Second
	holderCount, leaseTTL    = 5000, 20 * time.Second
	loginCount, loginPeriod  = 100, 20 * time.Second
	// clientv3 looks for due renewals this often.
	renewalTick = 500 * time.Millisecond

	apiServerCount, resourceCount = 3, 100
	objectCount, objectBytes      = 20000, 1000
	pageSize                      = 10000
)

type crowd struct {
	config  clientv3.Config
	percent int
	clients []*clientv3.Client
	callers []*caller
	// Since the outage began.
	failedCalls atomic.Int64
	lostLeases  sync.Map
	hasLeases   bool
	// Makes the API servers list again.
	outages []chan struct{}
}

type caller struct {
	// When its next work is due. In the past, this is since when it has been waiting.
	due   atomic.Int64
	lease atomic.Int64
}

func newCrowd(config clientv3.Config, percent int) *crowd {
	c := &crowd{config: config, percent: percent}
	for range c.scaled(clientCount) {
		c.clients = append(c.clients, must(clientv3.New(config)))
	}
	return c
}

func (c *crowd) scaled(count int) int { return max(1, count*c.percent/100) }

// spawn starts callers whose first work is spread evenly over the period.
func (c *crowd) spawn(count int, period time.Duration, run func(n int, self *caller, client *clientv3.Client)) {
	for n := range count {
		self := &caller{}
		self.due.Store(int64(now() + period*time.Duration(n)/time.Duration(count)))
		c.callers = append(c.callers, self)
		go func() {
			time.Sleep(-self.waited())
			run(n, self, c.clients[n%len(c.clients)])
		}()
	}
}

func (self *caller) waited() time.Duration { return now() - time.Duration(self.due.Load()) }

// rest keeps the caller's phase and skips the turns that it has missed, as a ticker does.
func (self *caller) rest(period time.Duration) {
	self.due.Add(int64((self.waited()/period + 1) * period))
	time.Sleep(-self.waited())
}

func (c *crowd) longestWait() (longest time.Duration) {
	at := now()
	for _, each := range c.callers {
		longest = max(longest, at-time.Duration(each.due.Load()))
	}
	return longest
}

func (c *crowd) beginOutage() {
	c.failedCalls.Store(0)
	c.lostLeases.Clear()
	for _, outage := range c.outages {
		select {
		case outage <- struct{}{}:
		default:
		}
	}
}

// retry repeats the call until it succeeds, with an exponential backoff and jitter.
func retry[T any](c *crowd, timeout time.Duration, call func(context.Context) (T, error)) T {
	for pause := retryMin; ; pause = min(2*pause, retryMax) {
		ctx, cancel := context.WithTimeout(background, timeout)
		result, err := call(ctx)
		cancel()
		if err == nil {
			return result
		}
		c.failedCalls.Add(1)
		time.Sleep(pause/2 + rand.N(pause))
	}
}

// objectKey puts half of the objects into one resource, as pods are, and spreads the others over all resources.
func objectKey(n int) string { return fmt.Sprintf("%s%06d", prefixOf(n%2*(n/2%resourceCount)), n) }

func prefixOf(resource int) string { return fmt.Sprintf("/registry/resource-%02d/", resource) }

func randomValue() string {
	value := make([]byte, objectBytes)
	cryptorand.Read(value)
	return string(value)
}

func (c *crowd) startWriters(count int, period time.Duration) {
	c.spawn(c.scaled(count), period, func(n int, self *caller, client *clientv3.Client) {
		for {
			retry(c, callTimeout, func(ctx context.Context) (*clientv3.PutResponse, error) {
				return client.Put(ctx, objectKey(n), randomValue())
			})
			self.rest(period)
		}
	})
}

// startAPIServers starts a watch cache for each resource of each API server, and a hundred updates a second.
func (c *crowd) startAPIServers() {
	const batch = 100
	for first := 0; first < c.scaled(objectCount); first += batch {
		var puts []clientv3.Op
		for n := range batch {
			puts = append(puts, clientv3.OpPut(objectKey(first+n), randomValue()))
		}
		retry(c, callTimeout, func(ctx context.Context) (*clientv3.TxnResponse, error) {
			return c.clients[0].Txn(ctx).Then(puts...).Commit()
		})
	}
	for range apiServerCount * c.scaled(resourceCount) {
		c.outages = append(c.outages, make(chan struct{}, 1))
	}
	c.spawn(len(c.outages), 0, func(n int, self *caller, client *clientv3.Client) {
		for {
			c.listAndWatch(self, client, prefixOf(n/apiServerCount), c.outages[n])
		}
	})
	c.startWriters(100, time.Second)
}

// listAndWatch returns when the watch fails or an outage begins. clientv3 alone would resume most watches, so the second
// condition stands for API servers that restart, or whose revision has been compacted.
func (c *crowd) listAndWatch(self *caller, client *clientv3.Client, prefix string, outage <-chan struct{}) {
	var revision int64
	for start, more := prefix, true; more; {
		page := retry(c, listTimeout, func(ctx context.Context) (*clientv3.GetResponse, error) {
			end := clientv3.WithRange(clientv3.GetPrefixRangeEnd(prefix))
			return client.Get(ctx, start, end, clientv3.WithRev(revision), clientv3.WithLimit(pageSize))
		})
		if revision == 0 {
			revision = page.Header.Revision
		}
		if more = page.More; more {
			start = string(page.Kvs[len(page.Kvs)-1].Key) + "\x00"
		}
	}
	// A watcher of its own gives the cache its own stream.
	watcher := clientv3.NewWatcher(client)
	defer watcher.Close()
	events := watcher.Watch(clientv3.WithRequireLeader(background), prefix,
		clientv3.WithPrefix(), clientv3.WithRev(revision+1), clientv3.WithCreatedNotify())
	const never = 1 << 62
	defer func() { self.due.CompareAndSwap(never, int64(now())) }()
	for {
		select {
		case <-outage:
			return
		case response, isOpen := <-events:
			if !isOpen || response.Err() != nil {
				c.failedCalls.Add(1)
				self.due.CompareAndSwap(never, int64(now()))
				// The pause of kube-apiserver's cacher.
				time.Sleep(time.Second)
				return
			}
			self.due.Store(never)
		}
	}
}

// startLeaseHolders returns when all holders have begun. Each holder has a keep-alive stream of its own.
func (c *crowd) startLeaseHolders() {
	c.hasLeases = true
	c.spawn(c.scaled(holderCount), leaseTTL/3, func(_ int, self *caller, client *clientv3.Client) {
		lessor := clientv3.NewLease(client)
		for {
			id := retry(c, callTimeout, func(ctx context.Context) (*clientv3.LeaseGrantResponse, error) {
				return lessor.Grant(ctx, int64(leaseTTL.Seconds()))
			}).ID
			self.lease.Store(int64(id))
			c.keepAlive(self, lessor, id)
			c.lostLeases.Store(id, true)
		}
	})
	time.Sleep(leaseTTL / 3)
}

// keepAlive returns when the cluster says that the lease is gone. clientv3 also closes the channel if it only suspects that.
func (c *crowd) keepAlive(self *caller, lessor clientv3.Lease, id clientv3.LeaseID) {
	for {
		if renewUntilLate(self, lessor, id) {
			// An outage makes all holders renew at the same moment from then on, and the next outage could miss them.
			pause := rand.N(leaseTTL / 3)
			self.due.Store(int64(now() + pause + renewalTick))
			time.Sleep(pause)
			continue
		}
		c.failedCalls.Add(1)
		left := retry(c, callTimeout, func(ctx context.Context) (*clientv3.LeaseTimeToLiveResponse, error) {
			return lessor.TimeToLive(ctx, id)
		})
		if left.TTL < 0 {
			return
		}
	}
}

// renewUntilLate returns true after a renewal that had to wait, and false if clientv3 has closed the channel.
func renewUntilLate(self *caller, lessor clientv3.Lease, id clientv3.LeaseID) bool {
	ctx, cancel := context.WithCancel(background)
	defer cancel()
	for range must(lessor.KeepAlive(ctx, id)) {
		if self.waited() > patience {
			return true
		}
		self.due.Store(int64(now() + leaseTTL/3 + renewalTick))
	}
	return false
}

// countLostLeases also asks the cluster, because a holder may not know yet. A cluster that does not answer adds nothing.
func (c *crowd) countLostLeases() (count int) {
	if !c.hasLeases {
		return 0
	}
	missing := map[clientv3.LeaseID]bool{}
	for _, each := range c.callers {
		if id := each.lease.Load(); id != 0 {
			missing[clientv3.LeaseID(id)] = true
		}
	}
	ctx, cancel := context.WithTimeout(background, callTimeout)
	defer cancel()
	if list, err := c.clients[0].Leases(ctx); err == nil {
		for _, lease := range list.Leases {
			delete(missing, lease.ID)
		}
		for id := range missing {
			c.lostLeases.Store(id, true)
		}
	}
	for range c.lostLeases.Range {
		count++
	}
	return count
}

// startLogins starts jobs that connect, log in with a password, read a key and leave. The other clients are known by
// the name in their certificate.
func (c *crowd) startLogins(certFile string) {
	const password = "benchmark"
	block, _ := pem.Decode(must(os.ReadFile(certFile)))
	admin := c.clients[0]
	must(admin.RoleAdd(background, "root"))
	for user := range map[string]bool{"root": true, "job": true, must(x509.ParseCertificate(block.Bytes)).Subject.CommonName: true} {
		must(admin.UserAdd(background, user, password))
		must(admin.UserGrantRole(background, user, "root"))
	}
	must(admin.AuthEnable(background))
	for _, unused := range c.clients[1:] {
		unused.Close()
	}
	c.spawn(c.scaled(loginCount), loginPeriod, func(_ int, self *caller, _ *clientv3.Client) {
		for {
			retry(c, callTimeout, func(ctx context.Context) (*clientv3.GetResponse, error) {
				config := c.config
				config.Context, config.Username, config.Password = ctx, "job", password
				client, err := clientv3.New(config)
				if err != nil {
					return nil, err
				}
				defer client.Close()
				return client.Get(ctx, "/probe")
			})
			self.rest(loginPeriod)
		}
	})
}
