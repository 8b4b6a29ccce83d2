// Forwards packets between two TAP devices with a configurable delay: delay NEAR FAR SOCKET.
//
// Writing a line with a number to SOCKET sets the delay in microseconds, in both directions. The
// response is "ok".
//
// Go and Node.js timers have a resolution of 1 ms, which exceeds data center latency, so this program
// waits in select with microsecond precision.
package main

import (
	"fmt"
	"net"
	"os"
	"runtime"
	"sync/atomic"
	"syscall"
	"time"
	"unsafe"
)

const (
	packetBytesMax = 65536
	// From linux/if_tun.h and linux/prctl.h.
	tunSetInterface = 0x400454ca
	tapWithoutInfo  = 0x1002
	setTimerSlack   = 29
)

type packet struct {
	due   time.Time
	bytes []byte
}

// direction forwards packets one way and preserves their order.
type direction struct {
	from, to int
	queue    []packet
}

// delayUs is the current one-way delay.
var delayUs int64

func main() {
	near, far := openTap(os.Args[1]), openTap(os.Args[2])
	ways := []*direction{{from: near, to: far}, {from: far, to: near}}
	listener, err := net.Listen("unix", os.Args[3])
	must(err)
	go serve(listener)
	carry(ways)
}

func openTap(name string) int {
	fd, err := syscall.Open("/dev/net/tun", syscall.O_RDWR|syscall.O_NONBLOCK, 0)
	must(err)
	var request struct {
		name  [16]byte
		flags uint16
		_     [22]byte
	}
	copy(request.name[:], name)
	request.flags = tapWithoutInfo
	_, _, code := syscall.Syscall(syscall.SYS_IOCTL, uintptr(fd), tunSetInterface, uintptr(unsafe.Pointer(&request)))
	if code != 0 {
		must(code)
	}
	return fd
}

func serve(listener net.Listener) {
	for {
		connection, err := listener.Accept()
		must(err)
		var us int64
		if _, err := fmt.Fscanln(connection, &us); err == nil {
			atomic.StoreInt64(&delayUs, us)
			fmt.Fprintln(connection, "ok")
		}
		connection.Close()
	}
}

// carry makes raw system calls: with regular ones, Go's runtime wakes a thread every 20 µs.
func carry(ways []*direction) {
	runtime.LockOSThread()
	// Reduce this thread's timer slack. By default, the kernel delays wakeups by up to 50 µs.
	syscall.RawSyscall(syscall.SYS_PRCTL, setTimerSlack, 1, 0)
	buffer := make([]byte, packetBytesMax)
	for {
		waitForPacket(ways)
		for _, way := range ways {
			way.take(buffer)
			way.deliver()
		}
	}
}

// waitForPacket returns when there is something to read, or the next packet is due.
func waitForPacket(ways []*direction) {
	var readable syscall.FdSet
	highest := 0
	var timeout *syscall.Timespec
	for _, way := range ways {
		readable.Bits[way.from/64] |= 1 << (uint(way.from) % 64)
		if way.from > highest {
			highest = way.from
		}
		if len(way.queue) == 0 {
			continue
		}
		left := time.Until(way.queue[0].due)
		if left < 0 {
			left = 0
		}
		next := syscall.NsecToTimespec(int64(left))
		if timeout == nil || next.Nano() < timeout.Nano() {
			timeout = &next
		}
	}
	_, _, code := syscall.RawSyscall6(syscall.SYS_PSELECT6, uintptr(highest+1),
		uintptr(unsafe.Pointer(&readable)), 0, 0, uintptr(unsafe.Pointer(timeout)), 0)
	if code != 0 && code != syscall.EINTR {
		must(code)
	}
}

// take queues all packets that have arrived.
func (way *direction) take(buffer []byte) {
	for {
		size, _, code := syscall.RawSyscall(syscall.SYS_READ, uintptr(way.from),
			uintptr(unsafe.Pointer(&buffer[0])), uintptr(len(buffer)))
		if code == syscall.EAGAIN {
			return
		}
		if code != 0 {
			must(code)
		}
		delay := time.Duration(atomic.LoadInt64(&delayUs)) * time.Microsecond
		due := time.Now().Add(delay)
		if last := len(way.queue) - 1; last >= 0 && due.Before(way.queue[last].due) {
			due = way.queue[last].due
		}
		way.queue = append(way.queue, packet{due, append([]byte(nil), buffer[:size]...)})
	}
}

// deliver forwards the packets that are due, and drops any that the receiver cannot accept.
func (way *direction) deliver() {
	for len(way.queue) > 0 && !time.Now().Before(way.queue[0].due) {
		bytes := way.queue[0].bytes
		syscall.RawSyscall(syscall.SYS_WRITE, uintptr(way.to), uintptr(unsafe.Pointer(&bytes[0])), uintptr(len(bytes)))
		way.queue = way.queue[1:]
	}
}

func must(err error) {
	if err != nil {
		fmt.Fprintln(os.Stderr, "delay:", err)
		os.Exit(1)
	}
}
