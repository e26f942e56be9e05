package hostnet

import (
	"net"
	"testing"

	"github.com/vishvananda/netlink"
	"github.com/vishvananda/netlink/nl"
	"golang.org/x/sys/unix"

	"colod/internal/test/must"
	"colod/proxy/netnstest"
)

func TestMain(m *testing.M) { netnstest.Main(m) }

// TestForgetSequences checks the kernel's entries. TestConnectionReturns in netfilter/firewall
// checks the effect on packets.
func TestForgetSequences(t *testing.T) {
	for address, want := range map[string]byte{"192.0.2.2": beLiberal, "192.0.2.3": 0} {
		host := netnstest.New(t, "host")
		host.Addr("lo", "192.0.2.3/32")
		client, server := net.IP{192, 0, 2, 1}, net.ParseIP(address).To4()
		var entries [][]byte
		host.Must(func() (err error) {
			must.OK(t, netlink.ConntrackCreate(netlink.ConntrackTable, unix.AF_INET, &netlink.ConntrackFlow{
				FamilyType: unix.AF_INET, TimeOut: 3600,
				Forward:   netlink.IPTuple{Protocol: unix.IPPROTO_TCP, SrcIP: client, SrcPort: 1024, DstIP: server, DstPort: 80},
				Reverse:   netlink.IPTuple{Protocol: unix.IPPROTO_TCP, SrcIP: server, SrcPort: 80, DstIP: client, DstPort: 1024},
				ProtoInfo: &netlink.ProtoInfoTCP{State: nl.TCP_CONNTRACK_ESTABLISHED},
			}))
			must.OK(t, ForgetSequences())
			dump := nl.NewNetlinkRequest(unix.NFNL_SUBSYS_CTNETLINK<<8|nl.IPCTNL_MSG_CT_GET, unix.NLM_F_DUMP)
			dump.AddData(&nl.Nfgenmsg{})
			entries, err = dump.Execute(unix.NETLINK_NETFILTER, 0)
			return err
		})
		if len(entries) != 1 {
			t.Fatalf("%s: %d entries, want 1", address, len(entries))
		}
		for _, direction := range []uint16{nl.CTA_PROTOINFO_TCP_FLAGS_ORIGINAL, nl.CTA_PROTOINFO_TCP_FLAGS_REPLY} {
			flags := find(entries[0][nl.SizeofNfgenmsg:], nl.CTA_PROTOINFO, nl.CTA_PROTOINFO_TCP, direction)
			if len(flags) == 0 || flags[0]&beLiberal != want {
				t.Errorf("%s: attribute %d has the flags %x, want %02x", address, direction, flags, want)
			}
		}
	}
}
