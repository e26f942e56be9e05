package netfilter

import (
	"encoding/binary"
	"errors"
	"slices"

	tc "github.com/florianl/go-tc"
	"github.com/florianl/go-tc/core"
	"golang.org/x/sys/unix"
)

// Detour takes the VM's input other than TCP out of the kernel's way, so that the caller can delay
// it. The proxy does that during a checkpoint, when QEMU would discard the input (proxy/detour.go).
// A filter on the tap's egress redirects those frames to a device of their own, where they are
// dropped after packet sockets have seen them. Each frame meets the filter once, so it reaches
// either the tap or that device, also while the filter is added or removed.
//
// The device is a tap that is not persistent, so it needs no entry in the journal. If the process
// dies, the filter drops its frames until the next Open removes it.
type Detour struct {
	path *Path
	fd   int // keeps the device
}

// OpenDetour makes the device, calls listen with its name, and then adds the filter. Frames pass
// the filter if their socket has the mark (SO_MARK). A path has one Detour at a time.
func (p *Path) OpenDetour(listen func(device string, mark uint32) error) (*Detour, error) {
	var d *Detour
	err := p.useDevices(func() error {
		fd, h, err := p.openTemporaryTap(drop, 0)
		if err != nil {
			return err
		}
		if err = listen(h.device, markNumber); err == nil {
			err = p.rules.setDetour(p.vm, h.index)
		}
		if err != nil {
			unix.Close(fd)
			return err
		}
		p.detour, d = h.index, &Detour{path: p, fd: fd}
		return nil
	})
	return d, err
}

// End removes the filter. Frames that have met it still arrive at the device.
func (d *Detour) End() error {
	p := d.path
	return p.useDevices(func() error {
		p.detour = 0
		return p.rules.setDetour(p.vm, 0)
	})
}

// Close removes the device, which takes the kernel some tens of milliseconds. Call End first.
func (d *Detour) Close() error { return unix.Close(d.fd) }

// prioDetour is the priority of a Detour's filter on the tap's egress.
const prioDetour = 1

// detourProgram matches the frames that have no mark and are not whole TCP segments. The kernel has
// taken the outer VLAN tag off. TCP behind further tags or extension headers matches, which only
// costs time.
var detourProgram = func() (b []byte) {
	const (
		loadByte, loadHalf, loadWord = unix.BPF_LD | unix.BPF_B | unix.BPF_ABS, unix.BPF_LD | unix.BPF_H | unix.BPF_ABS, unix.BPF_LD | unix.BPF_W | unix.BPF_ABS
		ifEqual, ifAnySet            = unix.BPF_JMP | unix.BPF_JEQ, unix.BPF_JMP | unix.BPF_JSET
		markOffset                   = 0xfffff000 + 20 // SKF_AD_OFF + SKF_AD_MARK, linux/filter.h
		fragmentBits                 = 0x3fff          // "more fragments" and the offset
	)
	for _, op := range []unix.SockFilter{ // a jump counts the instructions that it skips
		0:  {Code: loadWord, K: markOffset},
		1:  {Code: ifEqual, K: markNumber, Jt: 10},
		2:  {Code: loadHalf, K: 12},
		3:  {Code: ifEqual, K: unix.ETH_P_IP, Jf: 4},
		4:  {Code: loadHalf, K: 14 + 6},
		5:  {Code: ifAnySet, K: fragmentBits, Jt: 5},
		6:  {Code: loadByte, K: 14 + 9},
		7:  {Code: unix.BPF_JMP | unix.BPF_JA, K: 2},
		8:  {Code: ifEqual, K: unix.ETH_P_IPV6, Jf: 2},
		9:  {Code: loadByte, K: 14 + 6},
		10: {Code: ifEqual, K: unix.IPPROTO_TCP, Jt: 1},
		11: {Code: bpfReturn, K: bpfMatch},
		12: {Code: bpfReturn},
	} {
		b, _ = binary.Append(b, binary.NativeEndian, op) // it fails only for types without a size
	}
	return b
}()

// isDetour reports whether a rule on a tap's egress is a Detour's filter.
func isDetour(o tc.Object) bool {
	if o.BPF == nil || o.BPF.Action == nil || o.BPF.Action.Cookie == nil {
		return false
	}
	return string(*o.BPF.Action.Cookie) == mark && uint16(o.Info>>16) == prioDetour
}

// setDetour replaces the tap's Detour filter by one that leads to the device with the index target.
// With target 0 it only removes the filter.
func (r *rules) setDetour(tap hook, target uint32) error {
	list, err := r.list(tap, tc.HandleMinEgress)
	if err != nil {
		return err
	}
	msg := r.msg(tap.index, prioDetour)
	msg.Parent = core.BuildHandle(tc.HandleRoot, tc.HandleMinEgress)
	if slices.ContainsFunc(list, isDetour) {
		if err := r.tc.Filter().Delete(&tc.Object{Msg: msg, Kind: "bpf"}); err != nil && !errors.Is(err, unix.ENOENT) {
			return r.failed("remove the filter for datagrams from", tap, explain(err))
		}
	}
	if target == 0 {
		return nil
	}
	msg.Handle = 1
	filter := &tc.Bpf{Ops: &detourProgram, OpsLen: new(uint16(len(detourProgram) / 8)), Action: action(arrive, target)}
	if err := r.tc.Filter().Add(&tc.Object{Msg: msg, Kind: "bpf", BPF: filter}); err != nil {
		return r.failed("add the filter for datagrams to", tap, explain(err))
	}
	return nil
}
