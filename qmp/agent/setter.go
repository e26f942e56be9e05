package agent

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"time"

	"colod/internal/util/bounded"
)

// setter is a program in the VM that is given the host's time, and sets the clock forward to it at
// once. Any other program would have to be started first. The agent talks to the setter through two
// files in /proc. Questions go into a pipe. Answers are appended to a file in memory, because the
// agent logs an error in the VM's journal whenever it reads from an empty pipe.
type setter struct {
	pid     int
	in, out int64     // the agent's file handles; 0 while the setter is not ready
	told    uint32    // number of the last question
	used    time.Time // when the last question was sent
}

// timex is what perl passes to adjtimex(2): the mode ADJ_SETOFFSET, with seconds and microseconds.
// The kernel adds them to the clock in one step. A program that reads the clock and then sets it,
// as date does, takes from the clock the time that has passed in between, which can be a fifth of a
// second in a busy VM.
const timex = `pack("Lx68qqx120",0x100,@_)`

// The setter's parts, for perl. Numbers and layouts are those of 64-bit programs on x86. The setter
// ends if it cannot set the clock, or after a minute without a question. The agent gets its
// priority, see [Client.Precede].
//
// The setter reads a question's number and a time in seconds and microseconds, and answers with the
// number and the clock before it was set.
const (
	ahead = `$0="colod-clock";exit 1 if length(pack("l!",0))!=8;` +
		`sub ahead{syscall(159,` + timex + `)<0&&exit 1}` + // adjtimex
		`setpriority(0,$_,-19)for$$,getppid;` +
		`if(open(F,">/proc/$$/autogroup")){print F -19;close F}`
	attend = `ahead(0,0);$m="colod-clock";pipe(A,B)&&open(D,">&=",syscall(319,$m,0))||exit 1;` + // memfd_create
		`syscall(33,fileno(A),100);syscall(33,fileno(D),101);` + // dup2
		`while(alarm(60),sysread(A,$_,12)==12){alarm 0;($n,$s,$u)=unpack"L3",$_;` +
		`$c=pack("qq",0,0);syscall(96,$c,0);@c=unpack("qq",$c);` + // gettimeofday
		`$d=($s-$c[0])*1e6+$u-$c[1];ahead(int($d/1e6),$d%1e6)if$d>0;` +
		`syswrite(D,pack("L3",$n,@c));` +
		`++$k%1024||syscall(285,101,3,0,12*($k-1024))}` // fallocate frees the memory of old answers
)

const (
	setterIdle  = 30 * time.Second // half of the time after which an idle setter ends
	setterSlow  = time.Second      // after so long without an answer, the setter may have ended
	setterAgain = 10 * time.Minute // between two tries to start a setter
)

// ErrUnattended says that no program in the VM waits to set the clock.
var ErrUnattended = errors.New("no program is waiting to set the VM's clock")

// attends reports whether there is a setter that can take a correction.
func (s *setter) attends() bool { return s != nil && s.in != 0 }

// Attend starts the setter, a program in the VM that waits to set the clock for [Client.Follow].
// That is worth its start only if corrections are frequent. Attend returns at once, and has to be
// called again until the program is ready. It reports false for VMs that cannot run the program,
// which needs perl for 64-bit x86.
func (c *Client) Attend(ctx context.Context) bool {
	c.following.Lock()
	defer c.following.Unlock()
	if c.setter == nil {
		if !c.started.IsZero() && time.Since(c.started) < setterAgain {
			return false
		}
		c.started = time.Now()
		p, err := c.start(ctx, "/usr/bin/perl", "-e", ahead, "-e", attend)
		if err != nil {
			return false
		}
		c.setter = &setter{pid: p.pid}
	}
	s := c.setter
	if s.attends() {
		return true
	}
	open := func(fd int, mode string, handle *int64) error {
		return c.run(ctx, ready("guest-file-open", map[string]any{"path": fmt.Sprintf("/proc/%d/fd/%d", s.pid, fd), "mode": mode}, handle))
	}
	// The setter opens its descriptors late, and s.in marks it as ready, so s.in is opened last.
	if open(101, "r", &s.out) == nil && open(100, "r+", &s.in) == nil {
		s.used = time.Now()
		return true
	}
	if time.Since(c.started) > startLimit {
		c.setter = nil
	}
	return c.setter != nil
}

// ready returns a command with fixed arguments.
func ready(name string, args, result any) command {
	return command{name: name, args: func() any { return args }, result: result}
}

// Follow sets the VM's clock to this host's time plus ahead, but never back. It returns how far the
// clock was behind before, how exact that is, and by how much it was set forward. However late the
// VM carries that out, and however often, its clock is not further ahead than that. It fails with
// [ErrUnattended] if there is no program that does it: see [Client.Attend].
func (c *Client) Follow(ctx context.Context, ahead time.Duration) (lag, within, step time.Duration, err error) {
	c.following.Lock()
	defer c.following.Unlock()
	if c.setter.attends() && time.Since(c.setter.used) > setterIdle {
		c.dismiss(ctx)
	}
	if !c.setter.attends() {
		return 0, 0, 0, ErrUnattended
	}
	asked := time.Now()
	to := asked.Round(0).Add(ahead)
	was, err := c.tell(ctx, to)
	if err != nil {
		return 0, 0, 0, err
	}
	took := time.Since(asked)
	return asked.Round(0).Add(took / 2).Sub(was), took / 2, max(to.Sub(was), 0), nil
}

// tell has the setter set the clock to the time to, unless the clock is later already, and returns
// the clock's time before. After [ErrUnattended] there is no setter.
func (c *Client) tell(ctx context.Context, to time.Time) (was time.Time, err error) {
	s := c.setter
	s.told++
	s.used = time.Now()
	record := make([]byte, 0, 12)
	for _, n := range []uint32{s.told, uint32(to.Unix()), uint32(to.Nanosecond() / 1000)} {
		record = binary.LittleEndian.AppendUint32(record, n)
	}
	var got struct {
		Buf []byte `json:"buf-b64"`
	}
	write := ready("guest-file-write", map[string]any{"handle": s.in, "buf-b64": record}, nil)
	push := ready("guest-file-flush", map[string]any{"handle": s.in}, nil)
	// An answer has twelve bytes.
	read := ready("guest-file-read", map[string]any{"handle": s.out, "count": 12}, &got)
	refused, err := c.each(ctx, write, push, read)
	if err != nil {
		return was, err
	}
	if no := (*Error)(nil); errors.As(refused[0], &no) {
		if no.Class != notNow { // an agent that was restarted does not know the handle
			c.setter, c.started = nil, time.Time{}
			return was, ErrUnattended
		}
		return was, no
	}
	for wait, checked := 2*time.Millisecond, false; ; {
		switch {
		case len(got.Buf) == 12 && binary.LittleEndian.Uint32(got.Buf) == s.told:
			return time.Unix(int64(binary.LittleEndian.Uint32(got.Buf[4:])), 1000*int64(binary.LittleEndian.Uint32(got.Buf[8:]))), nil
		case len(got.Buf) > 0: // the late answer to an earlier question
		case !checked && time.Since(s.used) > setterSlow:
			checked = true
			if e, err := c.exited(ctx, s.pid); err == nil && e.Exited {
				c.dismiss(ctx)
				return was, ErrUnattended
			}
		default:
			if bounded.Sleep(ctx, wait) != nil {
				return was, silence{ctx.Err()}
			}
			wait = min(2*wait, setterSlow/8)
		}
		got.Buf = nil
		if _, err = c.each(ctx, read); err != nil {
			return was, err
		}
	}
}

// dismiss gives the setter up. The program then ends by itself.
func (c *Client) dismiss(ctx context.Context) {
	s := c.setter
	c.setter, c.started = nil, time.Time{}
	for _, handle := range []int64{s.in, s.out} {
		_ = c.run(ctx, ready("guest-file-close", map[string]any{"handle": handle}, nil)) // an agent that was restarted has no such handle
	}
}
