// Runs a program as a container runtime does, and delays its fsyncs on request.

package main

import (
	"bufio"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"runtime"
	"slices"
	"strconv"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

// A container is a process in a cgroup, whose output is logged in the format of a container runtime.
type container struct {
	Command []string
	Cgroup  string
	Log     string
	// If this file exists, it holds the mean delay of each fsync in milliseconds.
	FsyncDelayFile string
}

func runContainer(c container) {
	reader, writer, err := os.Pipe()
	check(err)
	command := exec.Command("sh", append([]string{"-c", `echo $$ > "$0/cgroup.procs" && exec "$@"`, c.Cgroup}, c.Command...)...)
	command.Stdout, command.Stderr = writer, writer
	// A seccomp filter belongs to the thread that installs it, and is inherited by that thread's children.
	runtime.LockOSThread()
	if c.FsyncDelayFile != "" {
		go delayFsyncs(interceptFsyncs(), c.FsyncDelayFile)
	}
	check(command.Start())
	file := must(os.Create(c.Log))
	go func() {
		lines := bufio.NewReader(reader)
		for {
			line := must(lines.ReadString('\n'))
			fmt.Fprintf(file, "%s stderr F %s", time.Now().UTC().Format("2006-01-02T15:04:05.000000000Z"), line)
		}
	}()
}

// runWithFsyncDelay runs a server whose fsyncs are delayed as the file beside its data directory says.
func runWithFsyncDelay(argv []string) {
	command := exec.Command(argv[0], argv[1:]...)
	command.Stdout, command.Stderr = os.Stdout, os.Stderr
	command.SysProcAttr = &unix.SysProcAttr{Pdeathsig: unix.SIGKILL}
	runtime.LockOSThread()
	go delayFsyncs(interceptFsyncs(), argv[slices.Index(argv, "--data-dir")+1]+".fsync-delay")
	check(command.Run())
	os.Exit(0)
}

// interceptFsyncs returns the descriptor on which the kernel reports each fsync and fdatasync (seccomp_unotify(2)).
func interceptFsyncs() uintptr {
	const jumpIfEqual = unix.BPF_JMP | unix.BPF_JEQ | unix.BPF_K
	filter := []unix.SockFilter{
		{Code: unix.BPF_LD | unix.BPF_W | unix.BPF_ABS},
		{Code: jumpIfEqual, Jt: 2, K: unix.SYS_FSYNC},
		{Code: jumpIfEqual, Jt: 1, K: unix.SYS_FDATASYNC},
		{Code: unix.BPF_RET, K: unix.SECCOMP_RET_ALLOW},
		{Code: unix.BPF_RET, K: unix.SECCOMP_RET_USER_NOTIF},
	}
	program := unix.SockFprog{Len: uint16(len(filter)), Filter: &filter[0]}
	// Without the second flag, a signal would interrupt the delay, which it cannot do to a real fsync.
	const flags = unix.SECCOMP_FILTER_FLAG_NEW_LISTENER | unix.SECCOMP_FILTER_FLAG_WAIT_KILLABLE_RECV
	listener, _, errno := unix.Syscall(unix.SYS_SECCOMP, unix.SECCOMP_SET_MODE_FILTER, flags, uintptr(unsafe.Pointer(&program)))
	if errno != 0 {
		check(errno)
	}
	return listener
}

func delayFsyncs(listener uintptr, delayFile string) {
	for {
		// struct seccomp_notif, which begins with the id of the call.
		var call [10]uint64
		if _, _, errno := unix.Syscall(unix.SYS_IOCTL, listener, unix.SECCOMP_IOCTL_NOTIF_RECV, uintptr(unsafe.Pointer(&call))); errno != 0 {
			time.Sleep(time.Millisecond)
			continue
		}
		go func() {
			text, _ := os.ReadFile(delayFile)
			for string(text) == "stall" {
				time.Sleep(20 * time.Millisecond)
				text, _ = os.ReadFile(delayFile)
			}
			millis, _ := strconv.ParseFloat(string(text), 64)
			time.Sleep(time.Duration(millis * (0.5 + rand.Float64()) * float64(time.Millisecond)))
			response := struct {
				id, value    uint64
				errno, flags uint32
			}{id: call[0], flags: unix.SECCOMP_USER_NOTIF_FLAG_CONTINUE}
			// This fails only if the caller has been killed.
			unix.Syscall(unix.SYS_IOCTL, listener, unix.SECCOMP_IOCTL_NOTIF_SEND, uintptr(unsafe.Pointer(&response)))
		}()
	}
}
