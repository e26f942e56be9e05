package netfilter

import (
	"slices"
	"unsafe"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

// unwantedOffloads are the features with which a device takes merged frames that are not plain TCP
// (net/ethtool/common.c).
var unwantedOffloads = []string{
	"tx-gre-segmentation", "tx-gre-csum-segmentation", "tx-ipxip4-segmentation", "tx-ipxip6-segmentation",
	"tx-udp_tnl-segmentation", "tx-udp_tnl-csum-segmentation",
	"tx-udp-segmentation", "tx-gso-list", "tx-sctp-segmentation",
}

// Numbers of linux/ethtool.h, and a bound on the features of a device. Linux has 64.
const (
	featureNameSet = 4 // ETH_SS_FEATURES
	featureNameLen = 32
	maxFeatures    = 256
)

// splitTunnelFrames makes the kernel split merged packets of tunnels before they pass through port.
//
// Network cards merge segments by default (GRO). The virtio-net header of a packet socket cannot
// say that a merged frame is a tunnel's. So the kernel would drop such a frame when colod writes it
// to the tap (net/ipv4/af_inet.c, inet_gso_segment). Nor can it describe merged SCTP, or merged UDP
// before Linux 6.2, so these are split too.
func (l *links) splitTunnelFrames(port netlink.Link) error {
	name := port.Attrs().Name
	return set("switch the offloads for tunnels off on", name, l.disableFeatures(name, unwantedOffloads))
}

// disableFeatures switches off those of the named features that the kernel knows.
func (l *links) disableFeatures(device string, unwanted []string) error {
	count := struct { // struct ethtool_sset_info
		cmd, _ uint32
		sets   uint64
		n      uint32
	}{cmd: unix.ETHTOOL_GSSET_INFO, sets: 1 << featureNameSet}
	if err := l.callEthtool(device, unsafe.Pointer(&count)); err != nil {
		return err
	}
	if count.n > maxFeatures {
		return unix.E2BIG
	}
	names := struct { // struct ethtool_gstrings
		cmd, set, n uint32
		list        [maxFeatures][featureNameLen]byte
	}{cmd: unix.ETHTOOL_GSTRINGS, set: featureNameSet, n: count.n}
	if err := l.callEthtool(device, unsafe.Pointer(&names)); err != nil {
		return err
	}
	change := struct { // struct ethtool_sfeatures
		cmd, n uint32
		blocks [maxFeatures / 32]struct{ selected, _ uint32 }
	}{cmd: unix.ETHTOOL_SFEATURES, n: (count.n + 31) / 32}
	for i := range count.n {
		if slices.Contains(unwanted, unix.ByteSliceToString(names.list[i][:])) {
			change.blocks[i/32].selected |= 1 << (i % 32)
		}
	}
	return l.callEthtool(device, unsafe.Pointer(&change))
}

// callEthtool passes a command to a device. Any socket of the device's namespace can do that.
func (l *links) callEthtool(device string, command unsafe.Pointer) error {
	request := struct { // struct ifreq
		name [unix.IFNAMSIZ]byte
		data unsafe.Pointer
		_    [24]byte
	}{data: command}
	copy(request.name[:unix.IFNAMSIZ-1], device)
	fd := l.raw[unix.NETLINK_ROUTE].Socket.GetFd()
	if _, _, errno := unix.Syscall(unix.SYS_IOCTL, uintptr(fd), unix.SIOCETHTOOL, uintptr(unsafe.Pointer(&request))); errno != 0 {
		return errno
	}
	return nil
}
