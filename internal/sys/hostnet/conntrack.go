package hostnet

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"strings"

	"github.com/mdlayher/netlink"
	"github.com/vishvananda/netlink/nl"
	"golang.org/x/sys/unix"
)

// This file keeps a host's connection tracking from harming a VM that returns to it.
//
// The host remembers the sequence numbers of the VM's connections for five days. Those numbers have
// moved on at another host, so Linux calls each packet invalid (tcp_in_window), and many firewalls
// drop invalid packets.

// beLiberal is IP_CT_TCP_FLAG_BE_LIBERAL, which Linux gives to each connection whose beginning it
// has not seen.
const beLiberal = 0x08

// ForgetSequences stops the check of sequence numbers for the TCP connections that pass through the
// calling thread's network namespace now. Later connections, and the host's own, are checked as
// before.
//
// An entry does not say which port it came by, and a VM may route for any address. So this covers
// other VMs too, and it deletes nothing: a firewall may accept a connection only for its entry.
func ForgetSequences() error {
	count, err := os.ReadFile("/proc/sys/net/netfilter/nf_conntrack_count")
	if err != nil || strings.TrimSpace(string(count)) == "0" {
		return nil // a question would load the modules
	}
	own, err := listOwnAddresses()
	if err != nil {
		return err
	}
	conn, err := netlink.Dial(unix.NETLINK_NETFILTER, nil)
	if err != nil {
		return fmt.Errorf("open connection tracking: %w", err)
	}
	defer conn.Close()
	ask := func(kind netlink.HeaderType, flags netlink.HeaderFlags, data []byte) ([]netlink.Message, error) {
		return conn.Execute(netlink.Message{Header: netlink.Header{Type: unix.NFNL_SUBSYS_CTNETLINK<<8 | kind, Flags: netlink.Request | flags}, Data: data})
	}
	entries, err := ask(nl.IPCTNL_MSG_CT_GET, netlink.Dump, make([]byte, nl.SizeofNfgenmsg))
	if err != nil {
		return fmt.Errorf("list tracked connections: %w", err)
	}
	for _, e := range entries {
		if len(e.Data) < nl.SizeofNfgenmsg || !mayBeStale(e.Data[nl.SizeofNfgenmsg:], own) {
			continue
		}
		if _, err := ask(nl.IPCTNL_MSG_CT_NEW, netlink.Acknowledge, formatUpdate(e.Data)); err != nil && !errors.Is(err, unix.ENOENT) {
			return fmt.Errorf("change a tracked connection: %w", err)
		}
	}
	return nil
}

func listOwnAddresses() (map[netip.Addr]bool, error) {
	all, err := net.InterfaceAddrs()
	own := map[netip.Addr]bool{}
	for _, a := range all {
		if p, err := netip.ParsePrefix(a.String()); err == nil {
			own[p.Addr()] = true
		}
	}
	return own, err
}

// mayBeStale reports whether an entry is of a checked TCP connection that can bypass this host. One
// that ends here, or is translated to an address of this host, cannot.
func mayBeStale(entry []byte, own map[netip.Addr]bool) bool {
	if flags := find(entry, nl.CTA_PROTOINFO, nl.CTA_PROTOINFO_TCP, nl.CTA_PROTOINFO_TCP_FLAGS_ORIGINAL); len(flags) == 0 || flags[0]&beLiberal != 0 {
		return false
	}
	for _, tuple := range []uint16{nl.CTA_TUPLE_ORIG, nl.CTA_TUPLE_REPLY} {
		addresses, _ := netlink.UnmarshalAttributes(find(entry, tuple, nl.CTA_TUPLE_IP))
		for _, a := range addresses {
			if ip, _ := netip.AddrFromSlice(a.Data); own[ip] {
				return false
			}
		}
	}
	return true
}

// formatUpdate returns the request that sets beLiberal in an entry. Package netlink of vishvananda
// cannot set TCP's flags.
func formatUpdate(message []byte) []byte {
	entry := message[nl.SizeofNfgenmsg:]
	info := nl.NewRtAttr(unix.NLA_F_NESTED|nl.CTA_PROTOINFO, nil)
	tcp := info.AddRtAttr(unix.NLA_F_NESTED|nl.CTA_PROTOINFO_TCP, nil)
	tcp.AddRtAttr(nl.CTA_PROTOINFO_TCP_FLAGS_ORIGINAL, []byte{beLiberal, beLiberal}) // value and mask
	tcp.AddRtAttr(nl.CTA_PROTOINFO_TCP_FLAGS_REPLY, []byte{beLiberal, beLiberal})
	b := append([]byte{message[0], 0, 0, 0}, info.Serialize()...)
	if zone := find(entry, nl.CTA_ZONE); zone != nil {
		b = append(b, nl.NewRtAttr(nl.CTA_ZONE, zone).Serialize()...)
	}
	return append(b, nl.NewRtAttr(unix.NLA_F_NESTED|nl.CTA_TUPLE_ORIG, find(entry, nl.CTA_TUPLE_ORIG)).Serialize()...)
}

// find returns the value of a nested attribute, or nil.
func find(b []byte, path ...uint16) []byte {
	if len(path) == 0 {
		return b
	}
	for d, err := netlink.NewAttributeDecoder(b); err == nil && d.Next(); {
		if d.Type() == path[0] {
			return find(d.Bytes(), path[1:]...)
		}
	}
	return nil
}
