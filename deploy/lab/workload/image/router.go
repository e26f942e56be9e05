package image

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
)

// This file turns the lab's VM into a router with NAT and a DNS forwarder, by adding files to its
// initial file system. The routed and the masked addresses belong to the machine behind the VM
// (lab.Inside).

// Addresses on the network behind a router's second card.
const (
	RouterIPv6 = "2001:db8:1::10"
	// The router forwards the packets of these addresses as they are.
	RoutedIPv4 = "198.18.0.2"
	RoutedIPv6 = "2001:db8:1::2"
	// It hides these behind the addresses of its first card (NAT).
	MaskedIPv4 = "198.18.0.3"
	MaskedIPv6 = "2001:db8:1::3"
)

var natDrivers = driverList{"nat-order", []string{"nf_tables", "nft_ct", "nft_chain_nat", "nft_masq"}}

// routerInittab sets the router up before the VM's program starts. So it routes as soon as it
// serves, also after a reboot.
const routerInittab = `::sysinit:/bin/sh /etc/router.sh
::respawn:/usr/sbin/dnsmasq --keep-in-foreground --conf-file=/etc/dnsmasq.conf
` + inittab

const routerScript = `set -e
mount -t proc proc /proc
mount -t devtmpfs devtmpfs /dev
cd /proc/sys/net
echo 1 >ipv4/ip_forward
echo 1 >ipv4/tcp_no_metrics_save
echo 1 >ipv6/conf/all/forwarding
echo 0 >ipv6/conf/default/accept_dad
cd /lib/modules
for driver in $(cat order nat-order); do busybox insmod ./$driver; done
/usr/sbin/nft -f /etc/nftables.conf
ip address add ` + RouterIPv6 + `/64 dev eth1
`

// routerRules drop invalid packets, as firewalls do. Otherwise such a packet would pass without
// NAT, and be answered by a reset. Routed packets and the VM's web server are not tracked.
const routerRules = `table inet router {
	chain exempt {
		type filter hook prerouting priority raw
		ip saddr ` + RoutedIPv4 + ` notrack
		ip daddr ` + RoutedIPv4 + ` notrack
		ip6 saddr ` + RoutedIPv6 + ` notrack
		ip6 daddr ` + RoutedIPv6 + ` notrack
		iifname eth0 tcp dport 80 notrack
	}
	chain exempt_own {
		type filter hook output priority raw
		tcp sport 80 notrack
	}
	chain check {
		type filter hook prerouting priority filter
		ct state invalid drop
	}
	chain mask {
		type nat hook postrouting priority srcnat
		ip saddr ` + MaskedIPv4 + ` masquerade
		ip6 saddr ` + MaskedIPv6 + ` masquerade
	}
}
`

// forwarderConfig makes dnsmasq pass all queries on to the lab's client.
const forwarderConfig = "no-resolv\nno-hosts\nserver=192.0.2.1\nuser=root\ngroup=root\npid-file=\n"

// MakeRouter writes to the file out the initial file system initrd of a VM that also routes
// between its first two cards, with NAT and a DNS forwarder. It returns the kernel for it.
func (b Builder) MakeRouter(ctx context.Context, initrd, out string) (kernel string, err error) {
	kernel, drivers, err := b.fetchRouterKernel(ctx)
	if err != nil {
		return "", fmt.Errorf("add NAT to the VM's image: %w", err)
	}
	if err := b.Extend(ctx, initrd, "router", out); err != nil {
		return "", err
	}
	f, err := os.OpenFile(out, os.O_WRONLY|os.O_APPEND, 0)
	if err != nil {
		return "", err
	}
	defer f.Close()
	more := bytes.NewBuffer(drivers)
	c := newCPIO(more)
	c.File("/etc/inittab", 0o644, []byte(routerInittab))
	c.File("/etc/router.sh", 0o644, []byte(routerScript))
	c.File("/etc/nftables.conf", 0o644, []byte(routerRules))
	c.File("/etc/dnsmasq.conf", 0o644, []byte(forwarderConfig))
	if err := c.Close(); err != nil {
		return "", err
	}
	if _, err := more.WriteTo(f); err != nil {
		return "", err
	}
	return kernel, f.Close()
}

// fetchRouterKernel returns the path of a kernel and an archive of all its drivers, from the cache
// if they are there. It cannot take the ordinary VM's kernel, whose package apt may have
// replaced.
func (b Builder) fetchRouterKernel(ctx context.Context) (kernel string, drivers []byte, err error) {
	unlock, err := b.lockCache()
	if err != nil {
		return "", nil, err
	}
	defer unlock()
	dir := filepath.Join(b.Dir, "router-"+format+"-"+distribution())
	kernel, archive := filepath.Join(dir, "vmlinuz"), filepath.Join(dir, "drivers.cpio")
	if drivers, err := os.ReadFile(archive); err == nil {
		return kernel, drivers, nil
	}
	packages := filepath.Join(dir, "packages")
	defer os.RemoveAll(packages)
	k, err := findKernel(ctx, packages, append(slices.Clone(driverLists), natDrivers), b.Progress)
	if err != nil {
		return "", nil, err
	}
	var out bytes.Buffer
	c := newCPIO(&out)
	k.addDrivers(c)
	if err := c.Close(); err != nil {
		return "", nil, err
	}
	if err := writeFile(kernel, k.vmlinuz, 0o644); err != nil {
		return "", nil, err
	}
	return kernel, out.Bytes(), writeFile(archive, out.Bytes(), 0o644)
}
