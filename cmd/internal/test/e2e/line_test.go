package e2e

import (
	"bytes"
	"errors"
	"net"
	"os"
	"testing"

	"github.com/google/gopacket"
	"github.com/google/gopacket/layers"
	"golang.org/x/sys/unix"

	"colod/deploy/lab"
	"colod/deploy/lab/line"
	"colod/deploy/lab/transfer"
	"colod/internal/test/must"
)

// plainLine loses nothing, because its queue has no limit.
const plainLine = "rate=20mbit,rtt=20ms"

// upRouter makes a lab whose VM routes, with the client behind plainLine.
func upRouter(t *testing.T, what string, opt lab.Options) *lab.Lab {
	t.Helper()
	opt.Router, opt.Line = true, plainLine
	l := up(t, what, opt)
	t.Cleanup(func() {
		if t.Failed() {
			t.Logf("logs of the hosts:\n%s", l.Logs(30))
		}
	})
	return l
}

func parseLine(t *testing.T, text string) line.Settings {
	t.Helper()
	s, err := line.Parse(text)
	must.OK(t, err)
	return s
}

func startTransfer(t *testing.T, l *lab.Lab, spec transfer.Spec) *transfer.Transfer {
	t.Helper()
	tr, err := transfer.Start(t.Context(), l, spec)
	must.OK(t, err)
	t.Cleanup(tr.Close)
	return tr
}

// sendOverLine sends at least size bytes on a line with these settings, and returns its counts.
func sendOverLine(t *testing.T, l *lab.Lab, settings string, spec transfer.Spec, size int64) line.Counts {
	t.Helper()
	must.OK(t, l.Line().Set(t.Context(), parseLine(t, settings)))
	tr := startTransfer(t, l, spec)
	must.OK(t, tr.AwaitBytes(t.Context(), size))
	must.OK(t, tr.Finish())
	counts, err := l.Line().ReadCounts(t.Context())
	must.OK(t, err)
	return counts
}

// TestLineOfUnprotectedRouter: the control of the benchmark carries each kind of transfer and
// forwards queries, and the line treats its streams in frames of the wire's size.
func TestLineOfUnprotectedRouter(t *testing.T) {
	beside(t)
	l := upRouter(t, "router", lab.Options{Native: true})
	const size = 512 << 10
	for _, spec := range transfer.ListSpecs() {
		c := sendOverLine(t, l, plainLine+",loss=2%,reorder=2%,duplicate=2%", spec, size)
		if c.Frames < size/1500 || c.Lost == 0 || c.Reordered == 0 || c.Duplicated == 0 {
			t.Errorf("%s: the line counts %+v", spec, c)
		}
	}
	must.OK(t, l.Line().Set(t.Context(), parseLine(t, plainLine)))
	if unanswered, err := transfer.AskForwarder(t.Context(), l, 2, 3); unanswered > 0 || err != nil {
		t.Errorf("the forwarder has left %d queries unanswered: %v", unanswered, err)
	}
}

// TestLineLosses: what the client's line loses costs no checkpoint, and the sender learns of it.
func TestLineLosses(t *testing.T) {
	beside(t)
	// No checkpoint comes by the clock, so a slow transfer has no more of them than a fast one.
	l := upRouter(t, "losses", lab.Options{Checkpoint: "{idle_interval: 0s}"})

	t.Run("routed-download", func(t *testing.T) {
		// Below the line's rate, so that its queue stays short.
		spec := transfer.Spec{Kind: transfer.Routed, Rate: 15e6 / 8}
		countCheckpoints := func(settings string) (uint64, line.Counts) {
			must.OK(t, l.Checkpoint(t.Context())) // both transfers begin without changed memory
			before := awaitRoles(t, l, lab.HostA, lab.HostB)
			counts := sendOverLine(t, l, settings, spec, 6<<20)
			after := awaitRoles(t, l, lab.HostA, lab.HostB)
			if after.Generation != before.Generation {
				t.Fatalf("the VM has lost its protection in between: %s", after.Reason)
			}
			n := after.Checkpoints.Count - before.Checkpoints.Count
			t.Logf("%s: %d checkpoints; line %+v; divergences so far %v", settings, n, counts, after.Divergences.ByReason)
			return n, counts
		}
		sendOverLine(t, l, plainLine, spec, 1<<20) // an emulated VM is slow until its code is translated
		plain, _ := countCheckpoints(plainLine)
		lossy, counts := countCheckpoints(plainLine + ",loss=0.5%")
		if counts.Lost < 15 {
			t.Fatalf("the line has lost only %d frames", counts.Lost)
		}
		if lossy > plain+2 {
			t.Errorf("%d checkpoints with %d lost frames, and %d without loss: want at most 2 more", lossy, counts.Lost, plain)
		}
	})

	t.Run("upload", func(t *testing.T) {
		countSACKs := captureSACKs(t, l)
		counts := sendOverLine(t, l, plainLine+",loss=2%", transfer.Spec{Kind: transfer.Upload}, 2<<20)
		kept, blanked := countSACKs()
		t.Logf("%d acknowledgements have SACK blocks, and %d have lost some; line %+v", kept, blanked, counts)
		// Each lost segment is reported several times, but some of the lost frames were
		// acknowledgements.
		if blanked > 0 || kept < counts.Lost || counts.Lost < 15 {
			t.Errorf("after %d lost frames, %d acknowledgements have SACK blocks, and %d have lost some", counts.Lost, kept, blanked)
		}
	})
}

// captureSACKs watches the segments that reach the client. The returned function counts those with
// SACK blocks, and those in whose options a block was overwritten with padding.
func captureSACKs(t *testing.T, l *lab.Lab) (count func() (kept, blanked int)) {
	t.Helper()
	var fd int
	must.OK(t, l.In(lab.Client, func() error {
		device, err := net.InterfaceByName("lan0")
		if err != nil {
			return err
		}
		if fd, err = unix.Socket(unix.AF_PACKET, unix.SOCK_DGRAM|unix.SOCK_NONBLOCK|unix.SOCK_CLOEXEC, 0); err != nil {
			return err
		}
		t.Cleanup(func() { unix.Close(fd) })
		const ipv4 = 0x0008 // ETH_P_IP in network byte order; a socket for one protocol gets only input
		return errors.Join(
			unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_RCVBUFFORCE, 64<<20), // it holds all segments
			unix.Bind(fd, &unix.SockaddrLinklayer{Protocol: ipv4, Ifindex: device.Index}))
	}))
	return func() (kept, blanked int) {
		for buf := make([]byte, 2048); ; {
			n, err := unix.Read(fd, buf)
			if errors.Is(err, unix.EAGAIN) {
				return kept, blanked
			}
			must.OK(t, os.NewSyscallError("read", err))
			tcp, ok := gopacket.NewPacket(buf[:n], layers.LayerTypeIPv4, gopacket.NoCopy).TransportLayer().(*layers.TCP)
			if !ok {
				continue
			}
			var kinds []byte
			for _, o := range tcp.Options {
				kinds = append(kinds, byte(o.OptionType))
			}
			if bytes.Contains(kinds, bytes.Repeat([]byte{layers.TCPOptionKindNop}, 8)) {
				blanked++
			} else if bytes.IndexByte(kinds, layers.TCPOptionKindSACK) >= 0 {
				kept++
			}
		}
	}
}
