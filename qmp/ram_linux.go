package qmp

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"runtime"
	"strconv"
	"strings"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"

	"colod/internal/sys/sandbox"
)

// This file reads a running VM's memory out of the QEMU process, with Linux's system calls. It also
// measures that process's CPU time. [RAM] (ram.go) knows where the memory is in that process.

const (
	pageSize = 4096
	// maxPieces is how many pieces one system call takes (IOV_MAX).
	maxPieces = 1024
	// A page whose entry in /proc/PID/pagemap has one of these bits is in memory or in swap space
	// (Documentation/admin-guide/mm/pagemap.rst in Linux).
	pagePresent = 1 << 63
	pageSwapped = 1 << 62
)

// mapping is a line of /proc/PID/maps.
type mapping struct {
	start, end int64
	// anonymous is set for private memory without a file, which holds zeros until it is written.
	anonymous bool
}

func readMappings(pid int) ([]mapping, error) {
	text, err := os.ReadFile(fmt.Sprintf("/proc/%d/maps", pid))
	if err != nil {
		return nil, err
	}
	var all []mapping
	for line := range bytes.Lines(text) {
		fields := strings.Fields(string(line))
		if len(fields) < 5 {
			continue
		}
		from, to, _ := strings.Cut(fields[0], "-")
		start, err1 := strconv.ParseInt(from, 16, 64)
		end, err2 := strconv.ParseInt(to, 16, 64)
		if err1 == nil && err2 == nil {
			all = append(all, mapping{start: start, end: end, anonymous: fields[1] == "rw-p" && fields[4] == "0"})
		}
	}
	return all, nil
}

// Size is the length in bytes of the memory that can be read. It is less than the VM's memory if
// that has several backends.
func (r *RAM) Size() int64 { return r.size }

// ReadAt reads the VM's memory from offset off. The VM may write it meanwhile.
func (r *RAM) ReadAt(b []byte, off int64) (int, error) {
	if err := r.read(b, []unix.RemoteIovec{{Base: uintptr(r.at + off), Len: len(b)}}); err != nil {
		return 0, err
	}
	return len(b), nil
}

// read fills dst with pieces of QEMU's address space.
func (r *RAM) read(dst []byte, pieces []unix.RemoteIovec) error {
	local := [1]unix.Iovec{{Base: unsafe.SliceData(dst)}}
	local[0].SetLen(len(dst))
	got, err := unix.ProcessVMReadv(r.pid, local[:], pieces, 0)
	select {
	case <-r.died:
		return ErrQEMUDied
	default:
	}
	switch {
	case errors.Is(err, unix.ESRCH):
		return ErrQEMUDied
	case errors.Is(err, unix.EPERM):
		return fmt.Errorf("%s: %w", sandbox.ExplainRefusedAccess(), err)
	case err != nil:
		return fmt.Errorf("read the VM's memory: %w", err)
	case got != len(dst):
		return fmt.Errorf("read the VM's memory: %d of %d bytes", got, len(dst))
	}
	return nil
}

// Gather fills dst with pieces of equal length, one from each offset. Only one goroutine may call
// it at a time.
func (r *RAM) Gather(dst []byte, offsets []int64) error {
	if len(offsets) == 0 {
		return nil
	}
	each := len(dst) / len(offsets)
	for len(offsets) > 0 {
		n := 0
		for r.pieces = r.pieces[:0]; n < len(offsets) && len(r.pieces) < maxPieces; n++ {
			if offsets[n] < 0 || offsets[n] > r.size-int64(each) {
				return fmt.Errorf("read the VM's memory: offset %d is outside it", offsets[n])
			}
			if n > 0 && offsets[n] == offsets[n-1]+int64(each) {
				r.pieces[len(r.pieces)-1].Len += each
			} else {
				r.pieces = append(r.pieces, unix.RemoteIovec{Base: uintptr(r.at + offsets[n]), Len: each})
			}
		}
		if err := r.read(dst[:n*each], r.pieces); err != nil {
			return err
		}
		dst, offsets = dst[n*each:], offsets[n:]
	}
	return nil
}

// Touched has one bit per page, which is set unless the page is known to hold zeros because nobody
// has used it.
func (r *RAM) Touched() ([]uint64, error) {
	if r.unmapped != nil {
		return nil, r.unmapped
	}
	if !r.anonymous {
		return nil, errors.New("the VM's memory is shared or in a file")
	}
	pagemap, err := os.Open(fmt.Sprintf("/proc/%d/pagemap", r.pid))
	if err != nil {
		return nil, err
	}
	defer pagemap.Close()
	touched := make([]uint64, r.size/pageSize/64)
	entries := make([]byte, 8<<15)
	for page, pages := 0, 64*len(touched); page < pages; {
		part := entries[:min(len(entries), 8*(pages-page))]
		if _, err := pagemap.ReadAt(part, 8*(r.at/pageSize+int64(page))); err != nil {
			return nil, err
		}
		for ; len(part) > 0; part, page = part[8:], page+1 {
			if binary.NativeEndian.Uint64(part)&(pagePresent|pageSwapped) != 0 {
				touched[page/64] |= 1 << (page % 64)
			}
		}
	}
	return touched, nil
}

// CPUTime is the processor time that the QEMU process has used; 0 after its end.
func (r *RAM) CPUTime() time.Duration {
	var ts unix.Timespec
	_ = unix.ClockGettime(r.cpuClock(), &ts)
	return time.Duration(ts.Nano())
}

// cpuClock is the clock of clock_getcpuclockid(3) for the QEMU process.
func (r *RAM) cpuClock() int32 { return int32(^r.pid<<3 | 2) }

// sigevent is the struct of sigevent(3type), for the notification SIGEV_SIGNAL, which is 0.
type sigevent struct {
	value          uintptr
	signal, notify int32
	_              [48]byte
}

// AwaitCPUTime returns when CPUTime has reached total, when limit has passed, or when ctx ends. The
// kernel compares the times at its ticks. The alarms of all QEMU processes use one signal, so the
// call may return early. It returns an error at once if the kernel sets no alarm. Only one
// goroutine may call it at a time.
func (r *RAM) AwaitCPUTime(ctx context.Context, total, limit time.Duration) error {
	if r.alarm == nil {
		r.alarm = make(chan os.Signal, 1)
		signal.Notify(r.alarm, unix.SIGVTALRM) // once, because it wakes several threads
		runtime.AddCleanup(r, func(c chan os.Signal) { signal.Stop(c) }, r.alarm)
	}
	var timer int32
	event := sigevent{signal: int32(unix.SIGVTALRM)}
	_, _, errno := unix.RawSyscall(unix.SYS_TIMER_CREATE, uintptr(r.cpuClock()), uintptr(unsafe.Pointer(&event)), uintptr(unsafe.Pointer(&timer)))
	if errno != 0 {
		return os.NewSyscallError("timer_create", errno)
	}
	defer unix.RawSyscall(unix.SYS_TIMER_DELETE, uintptr(timer), 0, 0)
	at := unix.ItimerSpec{Value: unix.NsecToTimespec(int64(total))}
	_, _, errno = unix.RawSyscall6(unix.SYS_TIMER_SETTIME, uintptr(timer), unix.TIMER_ABSTIME, uintptr(unsafe.Pointer(&at)), 0, 0, 0)
	if errno != 0 {
		return os.NewSyscallError("timer_settime", errno)
	}
	select {
	case <-r.alarm:
	case <-time.After(limit):
	case <-ctx.Done():
	}
	return nil
}
