// Runs a crowd of clients against a cluster, and measures how the cluster recovers from the faults that the caller injects.
// It answers each line of its input with a line of JSON. "fault" says that an outage begins. "observe SECONDS DEAD" says
// that it has ended, except for the member with the index DEAD, and is answered after the recovery or after SECONDS.
package main

import (
	"bufio"
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"log"
	"os"
	"runtime/debug"
	"strings"
	"time"

	"go.etcd.io/etcd/client/pkg/v3/transport"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
)

var (
	background = context.Background()
	epoch      = time.Now()
)

func now() time.Duration { return time.Since(epoch) }

func main() {
	endpoints := flag.String("endpoints", "127.0.0.1:2379", "the members, separated by commas")
	var files transport.TLSInfo
	flag.StringVar(&files.TrustedCAFile, "cacert", "", "CA of the servers")
	flag.StringVar(&files.CertFile, "cert", "", "client certificate")
	flag.StringVar(&files.KeyFile, "key", "", "its key")
	kind := flag.String("crowd", "writers", "apiservers, leases, writers or logins")
	percent := flag.Int("percent", 100, "the size of the crowd, as a share of its full size")
	flag.Parse()
	// The clients share the CPUs with the servers.
	debug.SetGCPercent(400)

	config := clientv3.Config{Endpoints: strings.Split(*endpoints, ","), TLS: must(files.ClientConfig()), Logger: zap.NewNop()}
	c := newCrowd(config, *percent)
	start, isKnown := map[string]func(){
		"apiservers": c.startAPIServers,
		"leases":     c.startLeaseHolders,
		"writers":    func() { c.startWriters(writerCount, writePeriod) },
		"logins":     func() { c.startLogins(files.CertFile) },
	}[*kind]
	if !isKnown {
		log.Fatalf("there is no crowd %q", *kind)
	}
	start()
	probes := startProbes(config)

	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		var found observation
		if lines.Text() == "fault" {
			c.beginOutage()
		} else {
			var seconds, dead int
			must(fmt.Sscanf(lines.Text(), "observe %d %d", &seconds, &dead))
			found = observe(c, probes, time.Duration(seconds)*time.Second, dead)
		}
		json.NewEncoder(os.Stdout).Encode(found)
	}
}

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}
