package procstat

import (
	"testing"
	"testing/fstest"
)

const (
	meminfo  = "MemTotal:       67108864 kB\nMemFree:         1048576 kB\nMemAvailable:    4194304 kB\n"
	arcstats = "9 1 0x01 147 39984 5123456789 98765432109876\nname                            type data\n" +
		"c                               4    34359738368\nc_min                           4    2147483648\n" +
		"c_max                           4    34359738368\nsize                            4    32212254720\n" +
		"compressed_size                 4    1\nl2_size                         4    999999999999\n"
)

func procWith(info, arc string) fstest.MapFS {
	proc := fstest.MapFS{"meminfo": {Data: []byte(info)}}
	if arc != "" {
		proc["spl/kstat/zfs/arcstats"] = &fstest.MapFile{Data: []byte(arc)}
	}
	return proc
}

// TestHostMemory: what ZFS caches above its minimum is free for VMs.
func TestHostMemory(t *testing.T) {
	for name, c := range map[string]struct {
		info, arc string
		free      uint64 // GiB
	}{
		"no ZFS":                        {meminfo, "", 4},
		"a full cache":                  {meminfo, arcstats, 4 + 30 - 2},
		"a cache below its minimum":     {meminfo, "c_min 4 2147483648\nsize 4 4096\n", 4},
		"a cache without a minimum":     {meminfo, "size 4 32212254720\n", 4},
		"a container on a host of ZFS":  {"MemTotal: 2097152 kB\nMemAvailable: 1048576 kB\n", arcstats, 2},
		"a kernel without MemAvailable": {"MemTotal: 2097152 kB\n", arcstats, 0},
	} {
		if _, free, err := hostMemory(procWith(c.info, c.arc)); free != c.free<<30 || (err != nil) != (c.free == 0) {
			t.Errorf("%s: %d bytes are free, want %d GiB: %v", name, free, c.free, err)
		}
	}
	if total, free, err := HostMemory(); err != nil || free == 0 || free > total {
		t.Errorf("this host: %d of %d bytes are free: %v", free, total, err)
	}
}

func FuzzHostMemory(f *testing.F) {
	f.Add(meminfo, arcstats)
	f.Fuzz(func(t *testing.T, info, arc string) {
		if total, free, _ := hostMemory(procWith(info, arc)); free > total {
			t.Errorf("%d of %d bytes are free", free, total)
		}
	})
}
