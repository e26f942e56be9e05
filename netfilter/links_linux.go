package netfilter

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/vishvananda/netlink"
	"github.com/vishvananda/netlink/nl"
	"github.com/vishvananda/netns"
	"golang.org/x/sys/unix"

	"colod/internal/hardware"
	"colod/internal/util/bounded"
)

// This file finds, makes, configures and deletes the network devices of a Path: the VM's tap, and
// the veth pair of uplink and bridge port.

// TxQueueLen is the length of the tap's queue, in frames: as many as the VM can leave unread for a
// moment (a checkpoint of some milliseconds at 500,000 frames a second) before frames for the VM
// are lost.
const TxQueueLen = 4000

// madeAlias and adoptedAlias return the alias that marks a device as made by the owner's path, or
// as adopted by it.
func madeAlias(owner string) string    { return mark + ":" + owner }
func adoptedAlias(owner string) string { return mark + ":" + owner + ":adopted" }

// links does what netlink does for devices. Its caller serialises.
// It has a handle of its own, because the package functions of vishvananda/netlink share state.
type links struct {
	nl  *netlink.Handle
	raw map[int]*nl.SocketHandle // for requests of our own
}

func openLinks() (*links, error) {
	h, err := netlink.NewHandle(unix.NETLINK_ROUTE)
	if err != nil {
		return nil, fmt.Errorf("open netlink socket: %w", err)
	}
	s, err := nl.GetNetlinkSocketAt(netns.None(), netns.None(), unix.NETLINK_ROUTE)
	if err != nil {
		h.Close()
		return nil, fmt.Errorf("open netlink socket: %w", err)
	}
	return &links{h, map[int]*nl.SocketHandle{unix.NETLINK_ROUTE: {Socket: s}}}, nil
}

func (l *links) close() {
	l.nl.Close()
	l.raw[unix.NETLINK_ROUTE].Close()
}

// find returns a device, or nil if there is none.
func (l *links) find(name string) (netlink.Link, error) {
	for {
		link, err := l.nl.LinkByName(name)
		var none netlink.LinkNotFoundError
		switch {
		case err == nil:
			return link, nil
		case errors.As(err, &none):
			return nil, nil
		case errors.Is(err, netlink.ErrDumpInterrupted):
			continue
		}
		return nil, &Error{Op: "find", Device: name, Err: err}
	}
}

// bridge returns the bridge, which must exist.
func (l *links) bridge(name string) (netlink.Link, error) {
	br, err := l.find(name)
	if err != nil {
		return nil, err
	}
	if br == nil {
		return nil, &Error{Op: "use bridge", Device: name, Err: ErrMissing,
			Cure: "make it with the host's network card as a port (docs/install.md, The bridge), or correct network.bridge"}
	}
	return br, usable(br)
}

// bridgeToJoin returns the bridge for a new port. It first makes hardware.TestBridge, if that is the
// bridge.
func (l *links) bridgeToJoin(name string) (netlink.Link, error) {
	br, err := l.bridge(name)
	if name == hardware.TestBridge && (errors.Is(err, ErrMissing) || err == nil && br.Attrs().Flags&net.FlagUp == 0) {
		return l.makeTestBridge()
	}
	return br, err
}

// makeTestBridge makes a bridge on which the host has no address, and answers for none of its
// others.
func (l *links) makeTestBridge() (netlink.Link, error) {
	br := &netlink.Bridge{LinkAttrs: netlink.NewLinkAttrs()}
	br.Name = hardware.TestBridge
	err := l.nl.LinkAdd(br)
	if err == nil || errors.Is(err, unix.EEXIST) {
		_ = l.nl.LinkSetIP6AddrGenMode(br, 1) // IN6_ADDR_GEN_MODE_NONE; it fails without IPv6
		if err = l.nl.LinkSetARPOff(br); err == nil {
			err = l.nl.LinkSetUp(br)
		}
	}
	if err != nil {
		return nil, &Error{Op: "make bridge", Device: br.Name, Err: err}
	}
	return l.bridge(br.Name)
}

// openVSwitch is the kind of Open vSwitch's bridges, as the kernel tells it.
const openVSwitch = "openvswitch"

// usable refuses what is no bridge of the kernel's own. Open vSwitch's have no ports that the
// kernel's filters and settings would hold for.
func usable(br netlink.Link) error {
	name := br.Attrs().Name
	switch br.Type() {
	case "bridge":
		return nil
	case openVSwitch:
		return &Error{Op: "use bridge", Device: name, Err: errors.New("it is a bridge of Open vSwitch, and colod needs one of the kernel"),
			Cure: "make a Linux bridge, join it to Open vSwitch with a veth pair, and name it in network.bridge"}
	}
	return &Error{Op: "use bridge", Device: name, Err: fmt.Errorf("it is a %s, not a bridge", br.Type()), Cure: "correct network.bridge"}
}

// CheckBridge says why a VM cannot be on the bridge of that name.
func CheckBridge(name string) error {
	if name == hardware.TestBridge {
		return nil
	}
	l, err := openLinks()
	if err != nil {
		return err
	}
	defer l.close()
	_, err = l.bridge(name)
	return err
}

// checkTap says why an existing tap that is not marked as ours cannot be adopted. from is the index
// of the bridge that it may be a port of, 0 for none.
func (l *links) checkTap(tap netlink.Link, running bool, from int) error {
	a := tap.Attrs()
	refuse := func(why error, cure string) error {
		return &Error{Op: "adopt tap", Device: a.Name, Err: why, Cure: cure}
	}
	t, ok := tap.(*netlink.Tuntap)
	if !ok || t.Mode != netlink.TUNTAP_MODE_TAP {
		return refuse(fmt.Errorf("the name is taken by a %s: it %w", tap.Type(), ErrForeign), "choose another name in network.tap")
	}
	if strings.HasPrefix(a.Alias, mark+":") {
		return refuse(fmt.Errorf("it %w: its alias is %q", ErrForeign, a.Alias),
			"stop that VM first, or choose another name in network.tap")
	}
	if !running && a.RawFlags&unix.IFF_LOWER_UP != 0 { // it has a reader, which the cures below would cut off
		return refuseBusyTap(a.Name)
	}
	if a.MasterIndex != 0 && a.MasterIndex != from {
		master := fmt.Sprintf("device %d", a.MasterIndex)
		if m, err := l.nl.LinkByIndex(a.MasterIndex); err == nil {
			master = m.Attrs().Name
		}
		return refuse(fmt.Errorf("it is a port of %s, which would carry frames past the filters", master),
			"take it out with `ip link set "+a.Name+" nomaster`: the path has a bridge port of its own")
	}
	if a.Xdp != nil && a.Xdp.Attached {
		return refuse(fmt.Errorf("an XDP program on it %w and would take frames before they are seen", ErrForeign),
			"remove it with `ip link set "+a.Name+" xdp off`")
	}
	addrs, err := l.nl.AddrList(tap, netlink.FAMILY_ALL)
	if err != nil {
		return refuse(fmt.Errorf("list its addresses: %w", err), "")
	}
	for _, addr := range addrs {
		if !addr.IP.IsLinkLocalUnicast() {
			return refuse(fmt.Errorf("it has the address %s, so the host would answer for the VM", addr.IPNet),
				"remove it with `ip addr del`")
		}
	}
	if t.Flags&netlink.TUNTAP_MULTI_QUEUE != 0 {
		return refuse(errors.New("it has several queues"), "make it without multi_queue")
	}
	if running {
		return nil
	}
	return l.idle(a.Name)
}

const tunDevice = "/dev/net/tun"

// idle fails if a process reads the tap.
func (l *links) idle(name string) error {
	fd, err := unix.Open(tunDevice, unix.O_RDWR|unix.O_CLOEXEC, 0)
	if err != nil {
		return openTun(err)
	}
	defer unix.Close(fd)
	req, err := unix.NewIfreq(name)
	if err != nil {
		return &Error{Op: "use tap", Device: name, Err: err}
	}
	req.SetUint16(unix.IFF_TAP | unix.IFF_NO_PI | unix.IFF_VNET_HDR)
	err = unix.IoctlIfreq(fd, unix.TUNSETIFF, req)
	if errors.Is(err, unix.EBUSY) {
		return refuseBusyTap(name)
	}
	if err != nil {
		return &Error{Op: "adopt tap", Device: name, Err: err}
	}
	return nil
}

// refuseBusyTap is the error for a tap that a process reads. That process may be the QEMU with the
// only copy of the VM.
func refuseBusyTap(name string) error {
	return &Error{Op: "adopt tap", Device: name, Err: fmt.Errorf("it %w by %s: %w", ErrBusy, reader(name), unix.EBUSY),
		Cure: "choose another name in network.tap, or end that process if you do not need it. " +
			"If it runs this VM, choose another name, and then run colod adopt with --monitor"}
}

// reader names the process that reads a tap, as far as it can be found.
func reader(tap string) string {
	ns, _ := namespaceID()
	infos, _ := filepath.Glob("/proc/[0-9]*/fdinfo/*")
	for _, info := range infos {
		text, err := os.ReadFile(info)
		if err != nil {
			continue
		}
		for line := range strings.Lines(string(text)) {
			if value, ok := strings.CutPrefix(line, "iff:"); ok && strings.TrimSpace(value) == tap {
				parts := strings.Split(info, "/")
				pid, _ := strconv.Atoi(parts[2])
				fd, _ := strconv.Atoi(parts[4])
				if at, err := tapNamespace(pid, fd); err != nil || at == ns {
					comm, _ := os.ReadFile("/proc/" + parts[2] + "/comm")
					return "process " + parts[2] + " (" + strings.TrimSpace(string(comm)) + ")"
				}
			}
		}
	}
	return "another process"
}

// tapNamespace identifies the network namespace of the tap that another process's descriptor
// belongs to: taps of one name can exist in several.
func tapNamespace(pid, fd int) (uint64, error) {
	p, err := unix.PidfdOpen(pid, 0)
	if err != nil {
		return 0, err
	}
	defer unix.Close(p)
	tap, err := unix.PidfdGetfd(p, fd, 0)
	if err != nil {
		return 0, err
	}
	defer unix.Close(tap)
	ns, err := unix.IoctlRetInt(tap, unix.TUNGETDEVNETNS)
	if err != nil {
		return 0, err
	}
	defer unix.Close(ns)
	var st unix.Stat_t
	err = unix.Fstat(ns, &st)
	return st.Ino, err
}

func openTun(err error) error {
	e := &Error{Op: "open", Device: tunDevice, Err: err}
	switch {
	case errors.Is(err, unix.ENOENT), errors.Is(err, unix.ENODEV), errors.Is(err, unix.ENXIO):
		e.Err, e.Cure = fmt.Errorf("%w: %w", ErrMissing, err), "load the module: modprobe tun"
	case errors.Is(err, unix.EPERM), errors.Is(err, unix.EACCES):
		e.Cure = "run as root or with CAP_NET_ADMIN"
	}
	return e
}

// newTap begins the name that a tap has until it has its address: services that configure new
// devices (udev, networkd, NetworkManager) are told by name and address to leave ours alone
// (deploy/udev), and must never see it without both.
const newTap = "colodtmp"

// makeTap makes a persistent tap with the virtio-net header, one queue, down. It belongs to the
// user and group of this process: QEMU runs as the same, without CAP_NET_ADMIN, and may take only a
// tap of its own. A process that dies in the middle leaves nothing.
func (l *links) makeTap(name string) error {
	fd, tap, err := l.openNewTap(name)
	if err != nil {
		return err
	}
	defer unix.Close(fd)
	for _, change := range []func() error{
		func() error { return unix.IoctlSetInt(fd, unix.TUNSETOWNER, os.Geteuid()) },
		func() error { return unix.IoctlSetInt(fd, unix.TUNSETGROUP, os.Getegid()) },
		func() error { return l.nl.LinkSetHardwareAddr(tap, portAddress()) },
		func() error { return l.nl.LinkSetName(tap, name) },
		func() error { return unix.IoctlSetInt(fd, unix.TUNSETPERSIST, 1) },
	} {
		if err := change(); err != nil {
			return &Error{Op: "create tap", Device: name, Err: err}
		}
	}
	return nil
}

// openNewTap makes a tap with the virtio-net header that lasts until fd is closed. Its name begins
// with newTap, and errors call it name.
func (l *links) openNewTap(name string) (fd int, tap netlink.Link, err error) {
	req, err := unix.NewIfreq(newTap + "%d")
	if err != nil {
		return -1, nil, &Error{Op: "create tap", Device: name, Err: err}
	}
	if fd, err = unix.Open(tunDevice, unix.O_RDWR|unix.O_CLOEXEC, 0); err != nil {
		return -1, nil, openTun(err)
	}
	req.SetUint16(unix.IFF_TAP | unix.IFF_NO_PI | unix.IFF_VNET_HDR)
	if err = unix.IoctlIfreq(fd, unix.TUNSETIFF, req); err == nil {
		tap, err = l.nl.LinkByName(req.Name())
	}
	if err == nil {
		return fd, tap, nil
	}
	unix.Close(fd)
	if errors.Is(err, unix.EPERM) {
		return -1, nil, openTun(err)
	}
	return -1, nil, &Error{Op: "create tap", Device: name, Err: err}
}

// makeUplink makes the veth pair of uplink and bridge port, both down.
func (l *links) makeUplink(uplink, port string, mtu, portMTU int) error {
	v := &netlink.Veth{LinkAttrs: netlink.NewLinkAttrs(), PeerName: port, PeerHardwareAddr: portAddress(), PeerMTU: uint32(portMTU)}
	v.Name, v.MTU, v.HardwareAddr = uplink, mtu, portAddress()
	err := l.nl.LinkAdd(v)
	switch {
	case err == nil:
		return nil
	case errors.Is(err, unix.EOPNOTSUPP):
		return &Error{Op: "create veth", Device: uplink, Err: fmt.Errorf("%w: %w", ErrUnsupported, err), Cure: "load the module: modprobe veth"}
	case errors.Is(err, unix.EPERM):
		return &Error{Op: "create veth", Device: uplink, Err: err, Cure: "run as root or with CAP_NET_ADMIN"}
	}
	return &Error{Op: "create veth", Device: uplink, Err: err}
}

// floodMulticast makes a bridge's port get all multicast, as the port of a router does. A bridge
// that listens to group membership (multicast_snooping) knows nothing of a copy that has just
// become the primary. It would keep neighbour solicitations from that copy until the VM reports its
// groups, minutes later.
func (l *links) floodMulticast(port netlink.Link) error {
	return l.setPort(port, map[uint16][]byte{nl.IFLA_BRPORT_MULTICAST_ROUTER: {routerPermanent}})
}

// portPrefix begins the addresses of devices that we make. They are higher than any network card's:
// a bridge without a fixed address takes the lowest of its ports', and must not change it because
// of us.
const portPrefix = "fe:c0:1d"

func portAddress() net.HardwareAddr {
	a := net.HardwareAddr{0xfe, 0xc0, 0x1d, 0, 0, 0}
	rand.Read(a[3:])
	return a
}

func (l *links) setMTU(link netlink.Link, mtu int) error {
	if link.Attrs().MTU == mtu {
		return nil
	}
	return set(fmt.Sprintf("set MTU %d of", mtu), link.Attrs().Name, l.nl.LinkSetMTU(link, mtu))
}

// awaitUp waits, a second at most, until devices that were set up carry frames: the kernel takes
// note of a carrier a moment later, and throws away what is sent before.
func (l *links) awaitUp(all ...netlink.Link) {
	end := time.Now().Add(time.Second)
	for _, link := range all {
		for time.Now().Before(end) {
			now, err := l.nl.LinkByIndex(link.Attrs().Index)
			if err != nil || now.Attrs().OperState == netlink.OperUp {
				break
			}
			time.Sleep(200 * time.Microsecond)
		}
	}
}

// settings reads what we are about to change of a device.
func (l *links) settings(link netlink.Link) (*setting, error) {
	a := link.Attrs()
	s := &setting{Bridge: l.masterOf(link), MTU: a.MTU, TxQLen: a.TxQLen, Up: a.Flags&net.FlagUp != 0, Alias: a.Alias}
	if text, err := os.ReadFile(ipv6Switch(a.Name)); err == nil {
		s.DisableIPv6 = strings.TrimSpace(string(text))
	}
	if s.Bridge == "" {
		return s, nil
	}
	var err error
	s.Port, err = l.port(link)
	return s, err
}

func ipv6Switch(dev string) string { return "/proc/sys/net/ipv6/conf/" + dev + "/disable_ipv6" }

// quiet keeps the host from sending on a device: no IPv6. Where the switch cannot be written (a
// container), at least no address is made.
func (l *links) quiet(link netlink.Link) error {
	name := link.Attrs().Name
	err := os.WriteFile(ipv6Switch(name), []byte("1"), 0)
	if err == nil || errors.Is(err, os.ErrNotExist) { // the kernel has no IPv6
		return nil
	}
	if e := l.nl.LinkSetIP6AddrGenMode(link, addrGenNone); e != nil {
		return &Error{Op: "switch IPv6 off on", Device: name, Err: errors.Join(err, e)}
	}
	return nil
}

// addrGenNone is IN6_ADDR_GEN_MODE_NONE of linux/if_link.h.
const addrGenNone = 1

// set wraps the error of a change to a device in an Error that names the device. It returns nil if
// err is nil.
func set(op, device string, err error) error {
	if err != nil {
		return &Error{Op: op, Device: device, Err: err}
	}
	return nil
}

// delete deletes a device that is marked as the owner's, or is down and not marked at all (made,
// but its maker died before it could mark it). Other devices of that name are left. It reports
// whether there was one.
func (l *links) delete(name, owner string) (bool, error) {
	link, err := l.find(name)
	if link == nil || err != nil {
		return false, err
	}
	a := link.Attrs()
	if a.Alias != madeAlias(owner) && (a.Alias != "" || a.Flags&net.FlagUp != 0) {
		return false, nil
	}
	_ = bounded.PollFor(context.Background(), time.Second, time.Millisecond, func() (bool, error) {
		err = l.nl.LinkDel(link)
		return !errors.Is(err, unix.EBUSY), nil
	})
	if err != nil && !errors.Is(err, unix.ENODEV) {
		return false, &Error{Op: "delete", Device: name, Err: err}
	}
	return true, nil
}

// restore gives a device back what it was before it was adopted.
func (l *links) restore(name string, index int, was *setting) error {
	link, err := l.find(name)
	if link == nil || err != nil || link.Attrs().Index != index || was == nil {
		return err
	}
	var errs []error
	if !was.Up {
		errs = append(errs, set("set down", name, l.nl.LinkSetDown(link)))
	}
	errs = append(errs,
		set("restore MTU of", name, l.nl.LinkSetMTU(link, was.MTU)),
		set("restore queue length of", name, l.nl.LinkSetTxQLen(link, was.TxQLen)),
		set("restore alias of", name, l.nl.LinkSetAlias(link, was.Alias)))
	if was.DisableIPv6 != "" {
		if err := os.WriteFile(ipv6Switch(name), []byte(was.DisableIPv6), 0); err != nil && !errors.Is(err, os.ErrNotExist) {
			errs = append(errs, &Error{Op: "restore IPv6 of", Device: name, Err: err})
		}
	}
	if was.Bridge != "" {
		errs = append(errs, l.enslave(link, was.Bridge))
		if was.Port != nil {
			errs = append(errs, l.takeSettings(link, was.Port))
		}
	}
	return errors.Join(errs...)
}
