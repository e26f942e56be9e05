package setup

import (
	"cmp"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

// This file finds this host's addresses and bridges, among which setup chooses.

// foreign are devices of programs that make networks of their own, which exist on one host only.
var foreign = regexp.MustCompile(`^(docker|br-[0-9a-f]{12}$|virbr|lxcbr|lxdbr|podman|cni|veth|vnet|tap|colod)`)

// Addresses are those by which other hosts may reach this one, the best one first.
func Addresses() ([]string, error) {
	all, err := net.Interfaces()
	if err != nil {
		return nil, err
	}
	routes, _ := os.ReadFile("/proc/net/route") // without IPv4 there is none
	usual := defaultDevice(string(routes))
	slices.SortStableFunc(all, func(a, b net.Interface) int { return before(a.Name == usual, b.Name == usual) })
	var four, six []string
	for _, i := range all {
		if i.Flags&net.FlagUp == 0 || foreign.MatchString(i.Name) {
			continue
		}
		addrs, err := i.Addrs()
		if err != nil {
			return nil, err
		}
		for _, a := range addrs {
			ip, _, err := net.ParseCIDR(a.String())
			switch {
			case err != nil || !ip.IsGlobalUnicast():
			case ip.To4() != nil:
				four = append(four, ip.String())
			default:
				six = append(six, ip.String())
			}
		}
	}
	return append(four, six...), nil
}

// Bridges lists the bridges in sysfs that a VM may join, the best one first.
func Bridges(sys string) ([]string, error) {
	found, err := filepath.Glob(filepath.Join(sys, "class/net/*/bridge"))
	if err != nil {
		return nil, err
	}
	var names []string
	ports := map[string]int{}
	for _, f := range found {
		name := filepath.Base(filepath.Dir(f))
		if foreign.MatchString(name) {
			continue
		}
		p, _ := os.ReadDir(filepath.Join(filepath.Dir(f), "brif"))
		ports[name] = len(p)
		names = append(names, name)
	}
	slices.SortFunc(names, func(a, b string) int {
		return cmp.Or(before(ports[a] > 0, ports[b] > 0), strings.Compare(a, b))
	})
	return names, nil
}

// defaultDevice is the device of the default route, by /proc/net/route.
func defaultDevice(routes string) string {
	for line := range strings.Lines(routes) {
		if f := strings.Fields(line); len(f) > 7 && f[1] == "00000000" && f[7] == "00000000" {
			return f[0]
		}
	}
	return ""
}

// before orders what holds before what does not.
func before(a, b bool) int {
	switch {
	case a == b:
		return 0
	case a:
		return -1
	}
	return 1
}
