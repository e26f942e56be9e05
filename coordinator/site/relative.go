package site

import (
	"fmt"
	"strings"

	"colod/coordinator/config"
)

// This file resolves relative sizes in a setting, such as vm.memory=+1G.

// acceptsSize reports whether a key of a VM reads a spelling as the size 1M. With "1024K" it tells
// whether the key is a size or a rate, and with "1024K/s" whether the key is a rate.
func acceptsSize(key, spelling string) bool {
	p := config.Pair{Disks: make([]config.Disk, 1)}
	if strings.HasPrefix(key, "disks[") {
		key = indexed().ReplaceAllString(key, "disks[0].")
	}
	return p.SetValue(key, spelling) == nil && p.ListValues()[key] == "1M"
}

// resolveRelative returns the size that a text such as +10G or -1G stands for. It returns any other
// text unchanged. hosts has, for each host, the values that the VM gets at its next start.
func resolveRelative(key, text string, hosts []values) (string, error) {
	trimmed := strings.TrimSpace(text)
	// Only a text with a sign is relative, and only for a key that is a size or a rate.
	if trimmed == "" || trimmed[0] != '+' && trimmed[0] != '-' || !acceptsSize(key, "1024K") {
		return text, nil
	}
	amount := trimmed[1:]
	if acceptsSize(key, "1024K/s") {
		amount = strings.TrimSpace(strings.TrimSuffix(amount, "/s"))
	}
	change, err := config.ParseSize(amount)
	if err != nil {
		return "", fmt.Errorf("%s: %w", key, err)
	}
	for _, other := range hosts {
		if other[key] != hosts[0][key] {
			return "", fmt.Errorf("%s: %q has two readings, because the hosts have %s and %s; write the whole size", key, text, hosts[0][key], other[key])
		}
	}
	switch now, err := config.ParseSize(hosts[0][key]); {
	case err != nil:
		return "", fmt.Errorf("%s: %q is relative, and the present value %s is no size; write the whole size", key, text, hosts[0][key])
	case trimmed[0] == '+' && change < 1<<63:
		return (now + change).String(), nil
	case trimmed[0] == '-' && change < now:
		return (now - change).String(), nil
	default:
		return "", fmt.Errorf("%s: %q does not fit the present %s; write the whole size", key, text, now)
	}
}
