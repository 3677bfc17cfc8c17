// Decides when a cluster has recovered. A fast write must not count while a part of the crowd has yet to arrive.
package main

import (
	"context"
	"sync"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
)

const (
	pollInterval  = 50 * time.Millisecond
	probeInterval = 100 * time.Millisecond
	probeLimit    = 100 * time.Millisecond
	// Late probes are given up, so that they do not become a crowd themselves.
	probeTimeout = time.Second
	// A client that has waited for longer is part of a backlog.
	patience = time.Second
	// Longer than the patience, so that a client whose request was lost in the outage is noticed in time.
	calmPeriod = 2 * time.Second
	// For an election, and for the first revocations.
	expiryMargin = 5 * time.Second
)

// probe writes through one member at fixed times, whether or not its earlier writes have returned.
type probe struct {
	sync.Mutex
	// For each write so far, whether it has passed within the limit.
	passed []bool
	first  time.Duration
}

func startProbes(config clientv3.Config) []*probe {
	// The usual backoff of a second and more would hide when a member is back.
	reconnect := backoff.Config{BaseDelay: pollInterval, Multiplier: 1, MaxDelay: pollInterval}
	config.DialOptions = []grpc.DialOption{
		grpc.WithConnectParams(grpc.ConnectParams{Backoff: reconnect, MinConnectTimeout: 20 * time.Second})}
	var probes []*probe
	began, endpoints := now(), config.Endpoints
	for member, endpoint := range endpoints {
		config.Endpoints = []string{endpoint}
		client := must(clientv3.New(config))
		// The members take turns, which gives a finer resolution for the same load.
		p := &probe{first: began + probeInterval*time.Duration(member)/time.Duration(len(endpoints))}
		probes = append(probes, p)
		go p.run(client)
	}
	return probes
}

func (p *probe) due(n int) time.Duration { return p.first + time.Duration(n)*probeInterval }

func (p *probe) run(client *clientv3.Client) {
	for n := 0; ; n++ {
		time.Sleep(p.due(n) - now())
		p.Lock()
		p.passed = append(p.passed, false)
		p.Unlock()
		go func() {
			ctx, cancel := context.WithTimeout(background, probeTimeout)
			defer cancel()
			_, err := client.Put(ctx, "/probe", "small")
			isInTime := err == nil && now()-p.due(n) <= probeLimit
			p.Lock()
			defer p.Unlock()
			p.passed[n] = isInTime
		}()
	}
}

// fastSince returns when the last write that has not passed was due, among those that were due until the given time.
func (p *probe) fastSince(until time.Duration) time.Duration {
	p.Lock()
	defer p.Unlock()
	n := int((until - p.first) / probeInterval)
	for n >= 0 && n < len(p.passed) && p.passed[n] {
		n--
	}
	return p.due(n)
}

// observation has seconds since the end of the fault. They are null for what had not happened at the limit.
type observation struct {
	WriteSeconds *float64 `json:"writeSeconds"`
	CrowdSeconds *float64 `json:"crowdSeconds"`
	LostLeases   int      `json:"lostLeases"`
	FailedCalls  int64    `json:"failedCalls"`
}

// observe waits until the writes through every live member have been fast for the calm period, and the crowd has had no
// backlog for a second. A slow write in that time moves the moment of the recovery behind it.
func observe(c *crowd, probes []*probe, limit time.Duration, dead int) observation {
	began := now()
	servedSince := began
	for {
		time.Sleep(pollInterval)
		judged, fastSince := now()-probeLimit, began
		for member, p := range probes {
			if member != dead {
				fastSince = max(fastSince, p.fastSince(judged))
			}
		}
		if c.longestWait() > patience {
			servedSince = now()
		}
		isFast, isServed := judged-fastSince >= calmPeriod, now()-servedSince >= patience
		if !(isFast && isServed) && max(fastSince, servedSince) <= began+limit {
			continue
		}
		// A new leader extends all leases, so a backlog can only cost one a whole TTL later.
		for c.hasLeases && c.longestWait() > patience && now() < began+leaseTTL+expiryMargin {
			time.Sleep(pollInterval)
		}
		found := observation{LostLeases: c.countLostLeases(), FailedCalls: c.failedCalls.Load()}
		if isServed {
			found.CrowdSeconds = new((servedSince - began).Seconds())
			// Fast writes prove nothing while the crowd still waits.
			if isFast {
				found.WriteSeconds = new((fastSince - began).Seconds())
			}
		}
		return found
	}
}
