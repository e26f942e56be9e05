package netfilter

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"net"
	"slices"
	"time"

	"github.com/vishvananda/netlink"
	"github.com/vishvananda/netlink/nl"
	"golang.org/x/sys/unix"

	"colod/internal/hardware"
	"colod/internal/util/bounded"
)

// This file reads, sets and moves what a Linux bridge keeps for a port: settings, VLANs, learned
// addresses and multicast groups. When colod adopts a VM, the uplink's port replaces the VM's tap
// on the bridge and must get all of these. HandOver moves them back. links (links_linux.go) is the
// netlink connection.

// port is what a bridge keeps for one of its ports, and loses when the port goes: it moves with the
// VM from the tap to the uplink's port, and back.
type port struct {
	MAC      string            `json:"mac"`
	Settings map[uint16][]byte `json:"settings"` // by number (IFLA_BRPORT_... of linux/if_link.h), as the kernel writes them
	VLANs    []vlan            `json:"vlans,omitempty"`
}

// vlan is a run of VLANs with the same flags.
type vlan struct {
	First uint16 `json:"first"`
	Last  uint16 `json:"last"`
	Flags uint16 `json:"flags,omitempty"`
}

// end is the run's end as a request has it: the kernel refuses a range of one.
func (v vlan) end() uint16 {
	if v.First == v.Last {
		return 0
	}
	return v.Last
}

// portState lists what the kernel tells of a port and nobody sets: what STP, multicast and MRP have
// made of it.
var portState = []uint16{
	nl.IFLA_BRPORT_STATE, nl.IFLA_BRPORT_ROOT_ID, nl.IFLA_BRPORT_BRIDGE_ID, nl.IFLA_BRPORT_DESIGNATED_PORT,
	nl.IFLA_BRPORT_DESIGNATED_COST, nl.IFLA_BRPORT_ID, nl.IFLA_BRPORT_NO, nl.IFLA_BRPORT_TOPOLOGY_CHANGE_ACK,
	nl.IFLA_BRPORT_CONFIG_PENDING, nl.IFLA_BRPORT_MESSAGE_AGE_TIMER, nl.IFLA_BRPORT_FORWARD_DELAY_TIMER,
	nl.IFLA_BRPORT_HOLD_TIMER, nl.IFLA_BRPORT_FLUSH, nl.IFLA_BRPORT_PAD, nl.IFLA_BRPORT_MRP_RING_OPEN,
	nl.IFLA_BRPORT_MRP_IN_OPEN, nl.IFLA_BRPORT_MCAST_EHT_HOSTS_CNT, nl.IFLA_BRPORT_MCAST_N_GROUPS,
}

// floods are the settings by which a port gets frames for everybody, and for addresses that the
// bridge does not know.
var floods = []uint16{nl.IFLA_BRPORT_UNICAST_FLOOD, nl.IFLA_BRPORT_MCAST_FLOOD, nl.IFLA_BRPORT_BCAST_FLOOD}

// Values of IFLA_BRPORT_MULTICAST_ROUTER: MDB_RTR_TYPE_... of linux/if_bridge.h.
const (
	routerByQuery   = 1
	routerPermanent = 2
)

// forUplink is what the uplink's port takes of a tap's settings: all but that it gets all multicast
// (floodMulticast), and the address only if it is the bridge's as well, which would change.
func (p *port) forUplink(br netlink.Link) *port {
	q := *p
	q.Settings = maps.Clone(p.Settings)
	delete(q.Settings, nl.IFLA_BRPORT_MULTICAST_ROUTER)
	if q.MAC != br.Attrs().HardwareAddr.String() {
		q.MAC = ""
	}
	return &q
}

// request is a message to the kernel in the namespace of l, for what the library has no function
// for.
func (l *links) request(kind, flags int) *nl.NetlinkRequest {
	r := nl.NewNetlinkRequest(kind, flags)
	r.Sockets = l.raw
	return r
}

// details reads the settings of a device that come with its kind (IFLA_INFO_DATA) or with what it
// is a port of (IFLA_INFO_SLAVE_DATA).
func (l *links) details(index int, which uint16) (map[uint16][]byte, error) {
	r := l.request(unix.RTM_GETLINK, unix.NLM_F_ACK)
	msg := nl.NewIfInfomsg(unix.AF_UNSPEC)
	msg.Index = int32(index)
	r.AddData(msg)
	answer, err := r.Execute(unix.NETLINK_ROUTE, unix.RTM_NEWLINK)
	if err != nil {
		return nil, err
	}
	out := map[uint16][]byte{}
	for _, m := range answer {
		level := m[unix.SizeofIfInfomsg:]
		for _, want := range []uint16{unix.IFLA_LINKINFO, which} {
			attrs, err := nl.ParseRouteAttr(level)
			if err != nil {
				return nil, err
			}
			level = nil
			for _, a := range attrs {
				if a.Attr.Type&^unix.NLA_F_NESTED == want {
					level = a.Value
				}
			}
		}
		attrs, err := nl.ParseRouteAttr(level)
		if err != nil {
			return nil, err
		}
		for _, a := range attrs {
			out[a.Attr.Type&^unix.NLA_F_NESTED] = slices.Clone(a.Value)
		}
	}
	return out, nil
}

// port reads the settings of a bridge's port.
func (l *links) port(link netlink.Link) (*port, error) {
	s, err := l.details(link.Attrs().Index, nl.IFLA_INFO_SLAVE_DATA)
	if err != nil {
		return nil, set("read bridge port settings of", link.Attrs().Name, err)
	}
	maps.DeleteFunc(s, func(n uint16, _ []byte) bool { return slices.Contains(portState, n) })
	p := &port{MAC: link.Attrs().HardwareAddr.String(), Settings: s}
	p.VLANs, err = l.vlans(link)
	return p, err
}

// setPort gives a bridge's port the settings in which it differs.
func (l *links) setPort(link netlink.Link, want map[uint16][]byte) error {
	have, err := l.details(link.Attrs().Index, nl.IFLA_INFO_SLAVE_DATA)
	if err != nil {
		return set("read bridge port settings of", link.Attrs().Name, err)
	}
	for _, n := range slices.Sorted(maps.Keys(want)) {
		if bytes.Equal(have[n], want[n]) {
			continue
		}
		r := l.request(unix.RTM_SETLINK, unix.NLM_F_ACK)
		msg := nl.NewIfInfomsg(unix.AF_BRIDGE)
		msg.Index = int32(link.Attrs().Index)
		r.AddData(msg)
		info := nl.NewRtAttr(unix.IFLA_PROTINFO|unix.NLA_F_NESTED, nil)
		info.AddRtAttr(int(n), want[n])
		r.AddData(info)
		if _, err := r.Execute(unix.NETLINK_ROUTE, 0); err != nil {
			return set(fmt.Sprintf("set bridge port setting %d (IFLA_BRPORT) of", n), link.Attrs().Name, err)
		}
	}
	return nil
}

// vlans reads the VLANs of a bridge's port. A kernel without VLAN-aware bridges has none.
func (l *links) vlans(link netlink.Link) ([]vlan, error) {
	var all map[int32][]*nl.BridgeVlanInfo
	for {
		var err error
		if all, err = l.nl.BridgeVlanList(); errors.Is(err, netlink.ErrDumpInterrupted) {
			continue
		} else if err != nil {
			return nil, set("list VLANs of", link.Attrs().Name, err)
		}
		break
	}
	flags := map[uint16]uint16{}
	for _, v := range all[int32(link.Attrs().Index)] {
		flags[v.Vid] = v.Flags & (nl.BRIDGE_VLAN_INFO_PVID | nl.BRIDGE_VLAN_INFO_UNTAGGED)
	}
	return runs(flags), nil
}

// runs joins VLANs in a row with the same flags.
func runs(flags map[uint16]uint16) (out []vlan) {
	for _, id := range slices.Sorted(maps.Keys(flags)) {
		f := flags[id]
		if n := len(out); n > 0 && out[n-1].Last+1 == id && out[n-1].Flags == f && f&nl.BRIDGE_VLAN_INFO_PVID == 0 {
			out[n-1].Last = id
			continue
		}
		out = append(out, vlan{id, id, f})
	}
	return out
}

// spread is the opposite of runs.
func spread(list []vlan) map[uint16]uint16 {
	out := map[uint16]uint16{}
	for _, v := range list {
		for id := v.First; id <= v.Last && id != 0; id++ {
			out[id] = v.Flags
		}
	}
	return out
}

// vlanChanges says which VLANs a port has to lose and to get, to come from one list to the other.
func vlanChanges(have, want []vlan) (lose, get []vlan) {
	old, now := spread(have), spread(want)
	maps.DeleteFunc(now, func(id, f uint16) bool { was, there := old[id]; return there && was == f })
	keep := spread(want)
	maps.DeleteFunc(old, func(id, _ uint16) bool { _, stays := keep[id]; return stays })
	return runs(old), runs(now)
}

// CheckVLANs says why a VM cannot be in these VLANs on the bridge of that name.
func CheckVLANs(bridge string, want []VLAN) error {
	if len(want) == 0 {
		return nil
	}
	if bridge == hardware.TestBridge {
		return &Error{Op: "put the VM into its VLAN on", Device: bridge, Err: errors.New("this bridge has no VLANs"), Cure: "remove network.vlan"}
	}
	l, err := openLinks()
	if err != nil {
		return err
	}
	defer l.close()
	br, err := l.bridge(bridge)
	if err != nil {
		return err
	}
	return l.checkVLANs(br, want)
}

// checkVLANs refuses VLANs on a bridge that does not know VLANs, because the VM would share one
// network with all other ports.
func (l *links) checkVLANs(br netlink.Link, want []VLAN) error {
	if len(want) == 0 {
		return nil
	}
	d, err := l.details(br.Attrs().Index, nl.IFLA_INFO_DATA)
	if err != nil {
		return set("read settings of", br.Attrs().Name, err)
	}
	if on := d[nl.IFLA_BR_VLAN_FILTERING]; len(on) == 1 && on[0] == 1 {
		return nil
	}
	return &Error{Op: "put the VM into its VLAN on", Device: br.Attrs().Name, Err: errors.New("the bridge is not VLAN-aware"),
		Cure: "ip link set " + br.Attrs().Name + " type bridge vlan_filtering 1, or remove network.vlan"}
}

// Port holds the settings that a VM's configuration needs so that its port on another host's bridge
// is the same.
type Port struct {
	VLANs    []VLAN // nil: the VLAN of every new port
	Isolated bool
}

// PortOf describes the tap of a VM as a port of its bridge; nil if the tap is no such port.
func PortOf(tap string) (*Port, error) {
	l, err := openLinks()
	if err != nil {
		return nil, err
	}
	defer l.close()
	link, err := l.find(tap)
	if link == nil || err != nil || link.Attrs().MasterIndex == 0 {
		return nil, err
	}
	switch master, err := l.nl.LinkByIndex(link.Attrs().MasterIndex); {
	case err != nil:
		return nil, set("find the bridge of", tap, err)
	case master.Type() == openVSwitch:
		return nil, usable(master)
	case master.Type() != "bridge":
		return nil, nil
	}
	have, err := l.port(link)
	if err != nil {
		return nil, err
	}
	p := &Port{Isolated: bytes.Equal(have.Settings[nl.IFLA_BRPORT_ISOLATED], []byte{1})}
	br, err := l.details(link.Attrs().MasterIndex, nl.IFLA_INFO_DATA)
	if err != nil {
		return nil, set("read settings of", l.masterOf(link), err)
	}
	const own = nl.BRIDGE_VLAN_INFO_PVID | nl.BRIDGE_VLAN_INFO_UNTAGGED
	if id := br[nl.IFLA_BR_VLAN_DEFAULT_PVID]; len(id) == 2 {
		id := binary.NativeEndian.Uint16(id)
		if slices.Equal(have.VLANs, []vlan{{id, id, own}}) {
			return p, nil
		}
	}
	if !bytes.Equal(br[nl.IFLA_BR_VLAN_FILTERING], []byte{1}) {
		return p, nil
	}
	for _, v := range have.VLANs {
		p.VLANs = append(p.VLANs, VLAN{First: int(v.First), Last: int(v.Last), Untagged: v.Flags&nl.BRIDGE_VLAN_INFO_PVID != 0})
	}
	return p, nil
}

// setVLANs gives a bridge's port exactly these VLANs.
func (l *links) setVLANs(link netlink.Link, want []vlan) error {
	have, err := l.vlans(link)
	if err != nil {
		return err
	}
	lose, get := vlanChanges(have, want)
	for _, v := range lose {
		if err := l.nl.BridgeVlanDelRange(link, v.First, v.end(), false, false, false, false); err != nil {
			return set(fmt.Sprintf("take VLAN %d-%d from", v.First, v.Last), link.Attrs().Name, err)
		}
	}
	for _, v := range get {
		err := l.nl.BridgeVlanAddRange(link, v.First, v.end(), v.Flags&nl.BRIDGE_VLAN_INFO_PVID != 0, v.Flags&nl.BRIDGE_VLAN_INFO_UNTAGGED != 0, false, false)
		if err != nil {
			return set(fmt.Sprintf("add VLAN %d-%d to", v.First, v.Last), link.Attrs().Name, err)
		}
	}
	return nil
}

// moveAddresses moves what a bridge has learned and was told of addresses behind one port to
// another one, so that not a frame has to be flooded. What was learned is learned again if it
// cannot be moved.
func (l *links) moveAddresses(br, from, to netlink.Link) error {
	list, err := l.nl.NeighList(from.Attrs().Index, unix.AF_BRIDGE)
	if err != nil && !errors.Is(err, netlink.ErrDumpInterrupted) {
		return set("list addresses behind", from.Attrs().Name, err)
	}
	var errs []error
	for _, n := range list {
		if n.MasterIndex == 0 || n.State&netlink.NUD_PERMANENT != 0 { // of the device itself, and the host's own
			continue
		}
		static := n.State&netlink.NUD_NOARP != 0
		if !static {
			n.State = netlink.NUD_REACHABLE
		}
		n.LinkIndex, n.MasterIndex, n.IP = to.Attrs().Index, 0, nil
		n.Flags = n.Flags&(netlink.NTF_STICKY|netlink.NTF_EXT_LEARNED) | netlink.NTF_MASTER
		if err := l.nl.NeighSet(&n); err != nil && static {
			errs = append(errs, set("move the address "+n.HardwareAddr.String()+" to", to.Attrs().Name, err))
		}
	}
	return errors.Join(append(errs, l.moveGroups(br, from, to))...)
}

// Numbers and sizes of linux/if_bridge.h, for the groups which a bridge forwards to a port.
const (
	mdbaMDB      = 1
	mdbaEntry    = 1 // MDBA_MDB_ENTRY, MDBA_MDB_ENTRY_INFO and MDBA_SET_ENTRY
	portMsgLen   = 8 // struct br_port_msg: family, index
	mdbEntryLen  = 28
	mdbFlagsAt   = 5 // in struct br_mdb_entry
	mdbPermanent = 1
)

type portMsg [portMsgLen]byte

func (m *portMsg) Len() int          { return portMsgLen }
func (m *portMsg) Serialize() []byte { return m[:] }

func bridgeMsg(index int) *portMsg {
	m := &portMsg{unix.AF_BRIDGE}
	binary.NativeEndian.PutUint32(m[4:], uint32(index))
	return m
}

// moveGroups moves the multicast groups. A bridge that listens to no memberships has none.
func (l *links) moveGroups(br, from, to netlink.Link) error {
	r := l.request(unix.RTM_GETMDB, unix.NLM_F_DUMP)
	r.AddData(bridgeMsg(0))
	answer, err := r.Execute(unix.NETLINK_ROUTE, 0)
	if err != nil && !errors.Is(err, netlink.ErrDumpInterrupted) && !errors.Is(err, unix.EOPNOTSUPP) {
		return set("list multicast groups of", from.Attrs().Name, err)
	}
	var errs []error
	for _, m := range answer {
		for _, entry := range nested(m[min(len(m), portMsgLen):], mdbaMDB, mdbaEntry, mdbaEntry) {
			if len(entry) < mdbEntryLen || int(binary.NativeEndian.Uint32(entry)) != from.Attrs().Index {
				continue
			}
			e := slices.Clone(entry[:mdbEntryLen])
			binary.NativeEndian.PutUint32(e, uint32(to.Attrs().Index))
			e[mdbFlagsAt] = 0
			r := l.request(unix.RTM_NEWMDB, unix.NLM_F_ACK|unix.NLM_F_CREATE)
			r.AddData(bridgeMsg(br.Attrs().Index))
			r.AddData(nl.NewRtAttr(mdbaEntry, e))
			_, err := r.Execute(unix.NETLINK_ROUTE, 0)
			if err != nil && !errors.Is(err, unix.EEXIST) && e[mdbFlagsAt-1] == mdbPermanent {
				errs = append(errs, set("move a multicast group to", to.Attrs().Name, err))
			}
		}
	}
	return errors.Join(errs...)
}

// nested returns the values of all attributes which a path of attribute numbers leads to.
func nested(b []byte, path ...uint16) (out [][]byte) {
	attrs, err := nl.ParseRouteAttr(b)
	if err != nil {
		return nil
	}
	for _, a := range attrs {
		switch {
		case a.Attr.Type&^unix.NLA_F_NESTED != path[0]:
		case len(path) == 1:
			out = append(out, a.Value)
		default:
			out = append(out, nested(a.Value, path[1:]...)...)
		}
	}
	return out
}

// takeSettings gives a port the settings of the one whose place it takes.
func (l *links) takeSettings(link netlink.Link, of *port) error {
	if hw, err := net.ParseMAC(of.MAC); err == nil && !bytes.Equal(hw, link.Attrs().HardwareAddr) {
		if err := set("set the address of", link.Attrs().Name, l.nl.LinkSetHardwareAddr(link, hw)); err != nil {
			return err
		}
	}
	return errors.Join(l.setPort(link, of.Settings), l.setVLANs(link, of.VLANs))
}

// forwarding is a value of IFLA_BRPORT_STATE: BR_STATE_FORWARDING of linux/if_bridge.h.
const forwarding = 3

// clock is how many times a second the kernel's clock for user space ticks (USER_HZ).
const clock = 100

// portDelay is how long a bridge makes a new port wait: with STP, the kernel's or that of a
// program, twice its forward delay, in which the port listens for other bridges and learns
// addresses.
func (l *links) portDelay(br netlink.Link) (time.Duration, error) {
	d, err := l.details(br.Attrs().Index, nl.IFLA_INFO_DATA)
	if err != nil {
		return 0, set("read settings of", br.Attrs().Name, err)
	}
	stp, delay := d[nl.IFLA_BR_STP_STATE], d[nl.IFLA_BR_FORWARD_DELAY]
	if len(stp) < 4 || len(delay) < 4 || binary.NativeEndian.Uint32(stp) == 0 {
		return 0, nil
	}
	return 2 * time.Duration(binary.NativeEndian.Uint32(delay)) * time.Second / clock, nil
}

// isForwarding says whether a bridge carries frames by a port.
func (l *links) isForwarding(port netlink.Link) (bool, error) {
	d, err := l.details(port.Attrs().Index, nl.IFLA_INFO_SLAVE_DATA)
	s := d[nl.IFLA_BRPORT_STATE]
	return len(s) == 1 && s[0] == forwarding, set("read the state of", port.Attrs().Name, err)
}

// awaitForwarding waits until a bridge carries frames by a port, if bridge and port are up.
func (l *links) awaitForwarding(br, port netlink.Link) error {
	delay, err := l.portDelay(br)
	if err != nil {
		return err
	}
	// The bridge begins to count at the port's carrier, and ends one more time late when the
	// machine is busy.
	limit := delay + 10*time.Second
	err = bounded.PollFor(context.Background(), limit, time.Millisecond, func() (bool, error) {
		if ok, err := l.isForwarding(port); ok || err != nil {
			return true, err
		}
		for _, x := range []struct {
			link netlink.Link
			flag uint32
		}{{br, unix.IFF_UP}, {port, unix.IFF_LOWER_UP}} { // a tap without a QEMU has no carrier
			if now, err := l.nl.LinkByIndex(x.link.Attrs().Index); err != nil || now.Attrs().RawFlags&x.flag == 0 {
				return true, err
			}
		}
		return false, nil
	})
	if errors.Is(err, bounded.ErrLate) {
		return &Error{Op: "use", Device: port.Attrs().Name, Err: fmt.Errorf("%s has not let it carry frames for %v", br.Attrs().Name, limit),
			Cure: "see `bridge link show` for its state: STP takes it for part of a loop"}
	}
	return err
}
