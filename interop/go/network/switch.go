// Forwards IPv4 packets between the TUN devices host0, host1 and so on. The third byte of an address is the number of
// its host. The faults are below TCP, so the kernel's retransmission and congestion control take part in every test.

package main

import (
	"encoding/json"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"slices"
	"sync"
	"time"

	"golang.org/x/sys/unix"
)

const (
	// Like a router, a link drops the packets that would wait longer than this for its bandwidth.
	queueMax           = 100 * time.Millisecond
	packetsInFlightMax = 8192
	// The position of the destination's third byte in an IPv4 header.
	hostOffset          = 18
	ethernetHeaderBytes = 14
)

// The fields are documented by Quality in interop/networks/switched-network.ts.
type quality struct{ RttMillis, JitterMillis, Loss, Megabits float64 }

type packet struct {
	due   time.Time
	bytes []byte
}

// A link carries packets in one direction, and never reorders them.
type link struct {
	sync.Mutex
	quality
	random    *rand.Rand
	busyUntil time.Time
	inFlight  chan packet
	dropped   int
}

// runSwitch responds to each command with the number of packets that its links have dropped since they were last set.
func runSwitch(hosts int, seed uint64) {
	devices, links := make([]*os.File, hosts), make([][]*link, hosts)
	for host := range devices {
		devices[host] = openDevice(fmt.Sprint("host", host), unix.IFF_TUN)
	}
	for from := range devices {
		for to := range devices {
			links[from] = append(links[from], newLink(devices[to], rand.NewPCG(seed, uint64(from*hosts+to))))
		}
		go forward(devices[from], func(bytes []byte) {
			if to := int(bytes[hostOffset]); bytes[0]>>4 == 4 && to < hosts {
				links[from][to].send(bytes)
			}
		})
	}
	for commands := json.NewDecoder(os.Stdin); ; {
		var command struct {
			Links   [][2]int
			Quality quality
		}
		err := commands.Decode(&command)
		if err == io.EOF {
			return
		}
		check(err)
		dropped := 0
		for _, ends := range command.Links {
			l := links[ends[0]][ends[1]]
			l.Lock()
			dropped += l.dropped
			l.quality, l.dropped = command.Quality, 0
			l.Unlock()
		}
		fmt.Println(dropped)
	}
}

// runLink joins the tap devices "near" and "far". It silently drops packets above the MTU, if one is given.
func runLink() {
	var settings struct {
		quality
		Mtu int
	}
	check(json.NewDecoder(os.Stdin).Decode(&settings))
	devices := []*os.File{openDevice("near", unix.IFF_TAP), openDevice("far", unix.IFF_TAP)}
	for from, device := range devices {
		l := newLink(devices[1-from], rand.NewPCG(1, uint64(from)))
		l.quality = settings.quality
		go forward(device, func(frame []byte) {
			if settings.Mtu == 0 || len(frame)-ethernetHeaderBytes <= settings.Mtu {
				l.send(frame)
			}
		})
	}
	fmt.Println("ready")
	must(io.Copy(io.Discard, os.Stdin))
}

func newLink(to *os.File, source rand.Source) *link {
	l := &link{random: rand.New(source), inFlight: make(chan packet, packetsInFlightMax)}
	go l.deliver(to)
	return l
}

func openDevice(name string, kind uint16) *os.File {
	request := must(unix.NewIfreq(name))
	request.SetUint16(kind | unix.IFF_NO_PI)
	descriptor := must(unix.Open("/dev/net/tun", unix.O_RDWR|unix.O_NONBLOCK, 0))
	check(unix.IoctlIfreq(descriptor, unix.TUNSETIFF, request))
	return os.NewFile(uintptr(descriptor), name)
}

func forward(device *os.File, send func([]byte)) {
	for buffer := make([]byte, 2048); ; {
		size := must(device.Read(buffer))
		send(slices.Clone(buffer[:size]))
	}
}

func (l *link) send(bytes []byte) {
	l.Lock()
	defer l.Unlock()
	now := time.Now()
	queued := max(0, l.busyUntil.Sub(now))
	if l.random.Float64() < l.Loss || queued > queueMax || len(l.inFlight) == packetsInFlightMax {
		l.dropped++
		return
	}
	if l.Megabits > 0 {
		queued += millis(float64(len(bytes)) * 8 / (l.Megabits * 1000))
	}
	l.busyUntil = now.Add(queued)
	l.inFlight <- packet{l.busyUntil.Add(millis(l.RttMillis/2 + l.random.Float64()*l.JitterMillis)), bytes}
}

func (l *link) deliver(device *os.File) {
	for next := range l.inFlight {
		time.Sleep(time.Until(next.due))
		// A write fails while the device is down, and the packet is then lost as on a real link.
		device.Write(next.bytes)
	}
}

func millis(count float64) time.Duration {
	return time.Duration(count * float64(time.Millisecond))
}
