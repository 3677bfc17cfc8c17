// Delays TCP connections on loopback. Unlike the switch it needs no root, but it hides
// slow start and retransmission, so it suits only small messages on a sound network.

package main

import (
	"fmt"
	"io"
	"net"
	"os"
	"slices"
	"time"

	"golang.org/x/sys/unix"
)

// runRelay reads lines of two ports, and responds to each when it relays the first port to the second.
func runRelay(rttMillis float64) {
	for {
		var port, target string
		_, err := fmt.Scanln(&port, &target)
		if err == io.EOF {
			return
		}
		check(err)
		go accept(must(net.Listen("tcp", "127.0.0.1:"+port)), "127.0.0.1:"+target, millis(rttMillis/2))
		fmt.Println("ready")
	}
}

func accept(listener net.Listener, target string, delay time.Duration) {
	for {
		near := must(listener.Accept())
		far, err := net.Dial("tcp", target)
		if err != nil {
			near.Close()
			continue
		}
		go relay(near, far, delay)
		go relay(far, near, delay)
	}
}

func relay(from, to net.Conn, delay time.Duration) {
	inFlight := make(chan packet, packetsInFlightMax)
	defer close(inFlight)
	go deliverOnTime(inFlight, to)
	for buffer := make([]byte, 64<<10); ; {
		size, err := from.Read(buffer)
		if err != nil {
			return
		}
		inFlight <- packet{time.Now().Add(delay), slices.Clone(buffer[:size])}
	}
}

// deliverOnTime waits on a timerfd, because Go's timers are up to a millisecond late, which is the delay between zones.
func deliverOnTime(inFlight <-chan packet, to net.Conn) {
	descriptor := must(unix.TimerfdCreate(unix.CLOCK_MONOTONIC, unix.TFD_NONBLOCK))
	timer, expirations := os.NewFile(uintptr(descriptor), "timer"), make([]byte, 8)
	defer timer.Close()
	defer to.Close()
	for next := range inFlight {
		if left := time.Until(next.due); left > 0 {
			check(unix.TimerfdSettime(descriptor, 0, &unix.ItimerSpec{Value: unix.NsecToTimespec(int64(left))}, nil))
			must(timer.Read(expirations))
		}
		// If the connection is broken, the relay of the other direction closes its partner.
		to.Write(next.bytes)
	}
}
