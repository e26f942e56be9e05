package site

import (
	"strings"
	"testing"
)

func TestRelativeSizes(t *testing.T) {
	own := values{"vm.memory": "2G", "disks[3].size": "8G", "state.differences": "auto", "verify.rate": "32M", "vm.append": "1G", "vm.grace": "3m"}
	for _, c := range []struct{ key, text, want string }{
		{"vm.memory", "+512M", "2560M"}, {"vm.memory", "-1 GB", "1G"}, {"disks[3].size", "+1.5G", "9728M"}, {"vm.memory", "4G", "4G"},
		{"vm.append", "+1G", "+1G"}, {"vm.grace", "+5s", "+5s"},
		{"vm.memory", "-2G", "does not fit"}, {"vm.memory", "+512", "512M or 512G"}, {"state.differences", "+8M", "auto is no size"},
		{"verify.rate", "+8M", "the hosts have 32M and 64M"}, {"verify.rate", "+8M/s", "the hosts have 32M and 64M"}, {"vm.memory", "+8M/s", "not a size"},
	} {
		other := values{c.key: strings.Replace(own[c.key], "32M", "64M", 1)}
		if got, err := resolveRelative(c.key, c.text, []values{own, other}); got != c.want && (err == nil || !strings.Contains(err.Error(), c.want)) {
			t.Errorf("%s=%s: %s, %v; want %s", c.key, c.text, got, err, c.want)
		}
	}
}
