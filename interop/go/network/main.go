// The programs of the network rig: "network switch HOSTS SEED" and "network link" forward packets,
// "network relay RTT_MILLIS" delays TCP connections, and "network writes ENDPOINT..." measures how available a cluster is.
// All run until standard input ends.
package main

import (
	"log"
	"os"
	"runtime"
	"strconv"
)

func main() {
	// Many of these run beside the members, and handing work from thread to thread costs more than the work.
	runtime.GOMAXPROCS(1)
	switch args := os.Args[1:]; {
	case len(args) == 3 && args[0] == "switch":
		runSwitch(must(strconv.Atoi(args[1])), must(strconv.ParseUint(args[2], 10, 64)))
	case len(args) == 1 && args[0] == "link":
		runLink()
	case len(args) == 2 && args[0] == "relay":
		runRelay(must(strconv.ParseFloat(args[1], 64)))
	case len(args) > 1 && args[0] == "writes":
		runWrites(args[1:])
	default:
		log.Fatal("usage: network switch HOSTS SEED | network link | network relay RTT_MILLIS | network writes ENDPOINT...")
	}
}

func must[T any](value T, err error) T {
	check(err)
	return value
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
