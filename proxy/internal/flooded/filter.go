package flooded

import (
	"encoding/binary"
	"fmt"
	"math"

	"golang.org/x/net/bpf"
	"golang.org/x/sys/unix"

	"colod/internal/frame"
)

// This file builds the socket filter with which a Keeper (keeper.go) receives only the TCP segments
// for the VM, out of all traffic on a port of the bridge.

// maxAddresses bounds the MAC addresses of one filter. While the kernel replaces a filter, both
// count against net.core.optmem_max. With its older default of 20,480 bytes, 43 addresses are too
// many.
const maxAddresses = 32

// buildFilter returns a classic BPF program that accepts TCP for the given MAC addresses. The
// kernel has taken the outer VLAN tag off, and the program skips one more.
func buildFilter(macs [][6]byte) (program []bpf.Instruction) {
	for i, mac := range macs {
		program = append(program,
			bpf.LoadAbsolute{Off: 2, Size: 4},
			bpf.JumpIf{Cond: bpf.JumpEqual, Val: binary.BigEndian.Uint32(mac[2:]), SkipFalse: 2},
			bpf.LoadAbsolute{Off: 0, Size: 2},
			bpf.JumpIf{Cond: bpf.JumpEqual, Val: uint32(binary.BigEndian.Uint16(mac[:])), SkipTrue: uint8(4*(len(macs)-1-i) + 1)})
	}
	const etherType, protocol4, protocol6 = 12, 14 + 9, 14 + 6
	reject, accept := bpf.RetConstant{}, bpf.RetConstant{Val: math.MaxInt32}
	return append(program,
		reject,
		bpf.LoadConstant{Dst: bpf.RegX},
		bpf.LoadAbsolute{Off: etherType, Size: 2},
		bpf.JumpIf{Cond: bpf.JumpEqual, Val: frame.EtherVLAN, SkipFalse: 2},
		bpf.LoadConstant{Dst: bpf.RegX, Val: 4},
		bpf.LoadIndirect{Off: etherType, Size: 2},
		bpf.JumpIf{Cond: bpf.JumpEqual, Val: frame.EtherIPv4, SkipFalse: 2},
		bpf.LoadIndirect{Off: protocol4, Size: 1},
		bpf.Jump{Skip: 2},
		bpf.JumpIf{Cond: bpf.JumpEqual, Val: frame.EtherIPv6, SkipFalse: 3},
		bpf.LoadIndirect{Off: protocol6, Size: 1},
		bpf.JumpIf{Cond: bpf.JumpEqual, Val: frame.ProtoTCP, SkipFalse: 1},
		accept,
		reject)
}

// attachFilter replaces a socket's filter. The kernel runs it before it copies a frame.
func attachFilter(fd int, macs [][6]byte) error {
	raw, err := bpf.Assemble(buildFilter(macs))
	if err == nil {
		filter := make([]unix.SockFilter, len(raw))
		for i, r := range raw {
			filter[i] = unix.SockFilter{Code: r.Op, Jt: r.Jt, Jf: r.Jf, K: r.K}
		}
		err = unix.SetsockoptSockFprog(fd, unix.SOL_SOCKET, unix.SO_ATTACH_FILTER, &unix.SockFprog{Len: uint16(len(filter)), Filter: &filter[0]})
	}
	if err != nil {
		return fmt.Errorf("filter a packet socket: %w", err)
	}
	return nil
}
