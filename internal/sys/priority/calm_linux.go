package priority

import (
	"sync"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

// This file slows the Go runtime's monitor thread down, so that colod answers sooner after an idle
// moment. Spare (priority_linux.go) is how far GOMAXPROCS exceeds the number of processors.

// calmEvery is how long Calm's goroutine sleeps at a time: less than what the monitor lets a
// goroutine run for before it asks it to make room (forcePreemptNS, runtime/proc.go: 10 ms).
const calmEvery = 9 * time.Millisecond

var calm sync.Once

// goyield is runtime.Gosched without its wake-up of another thread, which would be a third of an
// idle process's wake-ups. The runtime keeps it for other packages (go.dev/issue/67401).
//
//go:linkname goyield runtime.goyield
func goyield()

// Calm keeps the runtime's monitor thread (sysmon) at its slowest: it looks every 10 ms then. Left
// alone it sleeps while the process is idle, and whenever a system call ends that sleep, looks
// every 20 µs until the process is idle again. So without Calm, each request after a pause has to
// wake the monitor, and is answered later. The price is 210 wake-ups per second, of Calm and the
// monitor together, which is most of an idle daemon's wake-ups. Calm stays on, because without it a
// minimal Go program answers a request after a pause in 96 µs instead of 68 µs. To count the
// wake-ups, read a daemon's /proc/PID/task/*/schedstat, or run:
//
//	go test ./internal/sys/pollset -run '^$' -bench Monitor
//
// It takes one of the GOMAXPROCS places: a goroutine is in a system call of which the runtime does
// not know, so that the process is never idle. The garbage collector has to stop the goroutine for
// a moment, and cannot do that in the system call: see giveWay. It keeps that place while other
// goroutines wait for one, so the caller raises GOMAXPROCS by Spare first.
func Calm() {
	calm.Do(func() {
		go func() {
			ts := unix.NsecToTimespec(int64(calmEvery))
			for {
				unix.RawSyscall(unix.SYS_NANOSLEEP, uintptr(unsafe.Pointer(&ts)), 0, 0)
				giveWay()
				goyield()
			}
		}()
	})
}

// giveWay is a call at which the runtime stops a goroutine that it has asked to: one with a frame
// that needs a look at the stack. goyield is none, and forgets the request. Without giveWay a
// collection took up to 50 s on a busy host with two processors, and systemd's watchdog ended
// colod.
//
//go:noinline
func giveWay() byte {
	var frame [1024]byte
	return touch(&frame)
}

//go:noinline
func touch(frame *[1024]byte) byte { return frame[0] }
