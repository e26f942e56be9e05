package parts

import (
	"context"
	"time"

	"colod/bench/colocompare"
	"colod/bench/datapath"
	"colod/bench/diskwrites"
	"colod/bench/lossy"
	"colod/bench/nativespeed"
	"colod/bench/report"
	"colod/bench/rig"
	"colod/bench/scale"
	"colod/bench/services"
)

// This file lists the parts of bench/REPORT.md, and lays out their tables. A part is one run of a
// benchmark, which can be repeated alone (parts.go). A table picks figures and goals from the
// part's results by their names (table.go).

// plan has the most important parts first. The part native-speed only models its pauses. It comes
// last, because it depends least on a quiet machine.
var plan = []part{
	{"large-checkpoint", 130 * time.Second, choose(scale.Benchmark, "large-checkpoint,synced-writes", ""), nil},
	{"answers", 260 * time.Second, choose(scale.Benchmark, "answers,pauses", ""), nil},
	{"disk-sizes", 320 * time.Second, choose(diskwrites.Benchmark, "idle-pause", "qemu,colod"), []table{sizesTable}},
	{"loads", 620 * time.Second, choose(scale.Benchmark, "loads", ""), nil},
	{"recovery", 450 * time.Second, choose(scale.Benchmark, "recovery,disks", ""), nil},
	{"site", 300 * time.Second, measureSite, []table{siteTable}},
	{"disk-writes", 500 * time.Second, choose(diskwrites.Benchmark, "scattered,bulk-direct,bulk-cached,reprotect", "native,qemu,qemu-250,colod"), []table{bulkTable, scatteredTable}},
	{"idle-writes", 120 * time.Second, choose(diskwrites.Benchmark, "idle-writes", "colod"), []table{idleWritesTable}},
	{"throughput", 1250 * time.Second, services.MeasureLoads, []table{throughputTable}},
	{"line", 900 * time.Second, choose(lossy.Benchmark, "", ""), []table{lineTable, crossTable}},
	{"comparator", 90 * time.Second, measureComparator, []table{comparatorTable}},
	{"data-path", 60 * time.Second, measureDataPath, []table{bytesTable, requestsTable}},
	{"native-speed", 200 * time.Second, choose(nativespeed.Benchmark, "java,xz", ""), []table{priceTable}},
}

// choose runs some cases and systems of a benchmark.
func choose(b rig.Benchmark, cases, systems string) func(context.Context, rig.Options) ([]*report.Result, error) {
	return func(ctx context.Context, o rig.Options) ([]*report.Result, error) {
		o.Case, o.System = cases, systems
		if b.Name == diskwrites.Benchmark.Name && o.Base != "" {
			o.System += "," + earlier.name
		}
		return b.Run(ctx, o)
	}
}

func measureComparator(ctx context.Context, o rig.Options) ([]*report.Result, error) {
	r, err := colocompare.Run(ctx, colocompare.Options{Rounds: o.RoundsOr(3, 1), Each: o.EachOr(300*time.Millisecond, 50*time.Millisecond), Frames: 16384, Log: o.Log})
	return []*report.Result{r}, err
}

func measureDataPath(ctx context.Context, o rig.Options) ([]*report.Result, error) {
	r, err := datapath.Run(ctx, datapath.Options{Rounds: o.RoundsOr(3, 1), Each: o.EachOr(time.Second, 300*time.Millisecond), Only: "down,up,down-1g,tcp-rr,http", Log: o.Log})
	return []*report.Result{r}, err
}

var (
	colod       = system{"colod", "colod"}
	earlier     = system{"base", "base"} // has a line only if it was measured
	qemu        = system{"qemu", "QEMU"}
	diskSystems = []system{colod, earlier, qemu, {"qemu-250", "QEMU-250"}, {"native", "unprotected"}}
	pathSystems = []system{{"lockstep", "colod"}, {"kernel", "kernel"}}
)

const (
	direct = "Bulk write with O_DIRECT"
	cached = "Bulk write through"
	single = "Scattered synced writes, later"
)

var siteTable = table{
	place: 5, name: "site", title: "Sixteen VMs",
	how: "Each has 256 MiB, no disk, and ten requests per second. The host of all primaries is lost three times, and the link breaks once. " +
		"One VM also gets a *new connection* every 50 ms. Copies count from the host's return.",
	systems: []system{colod, earlier},
	rows: []row{{"idle", []cell{
		{HostLost, "site", HostLost}, {NewConnection, "site", NewConnection},
		{LinkBroken, "site", LinkBroken}, {Half, "site", Half}, {All, "site", All},
	}}},
}

var sizesTable = table{
	place: 0, name: "disk-sizes", title: "Least pause by the size of the disks",
	how: "Each round boots the idle VM. In this and the next two tables, " +
		"images are raw on ext4, the wire has no limit, and colod's heartbeat timeout is 3 s.",
	systems: []system{colod, earlier, qemu},
	rows: []row{{"idle", []cell{
		{"64 MiB", "Idle", "least pause with 64 MiB"}, {"64 GiB", "Idle", "least pause with 64 GiB"},
		{"2 TiB", "Idle", "least pause with 2 TiB"}, {"four of 100 GiB", "Idle", "least pause with four disks of 100 GiB"},
	}}},
	goals: []goal{
		{"pause with 64 GiB, of 64 MiB", []string{"pause with 64 GiB"}},
		{"pause with 2 TiB, of 64 MiB", []string{"pause with 2 TiB"}},
	},
}

var bulkTable = table{
	place: 1, name: "bulk-writes", title: "Bulk writes to a disk",
	how: "The VM writes 1 GiB without a sync: *direct*, or *cached* in its page cache. QEMU and the unprotected VM only fill the host's page cache. " +
		"The rate includes a closing checkpoint.",
	systems: diskSystems,
	rows:    []row{makeBulkRow("direct", direct), makeBulkRow("cached", cached)},
	goals: []goal{
		{"direct: longest wait", []string{direct, "longest wait"}}, {"cached: longest wait", []string{cached, "longest wait"}},
		{"direct: rate, of QEMU", []string{direct, ": rate"}}, {"cached: rate, of QEMU", []string{cached, ": rate"}},
	},
}

func makeBulkRow(title, load string) row {
	return row{title, []cell{{"longest wait", load, "a client's longest wait"}, {"rate", load, "rate"}}}
}

var scatteredTable = table{
	place: 2, name: "scattered-writes", title: "Scattered writes to a disk",
	how: "The VM writes and syncs 4 KiB at a time, scattered over 4 GiB. Syncs on both hosts and processor time are per write. The rate includes a closing checkpoint. " +
		"For the last column, the primary's QEMU is killed under these writes. QEMU cannot protect the VM again.",
	systems: diskSystems,
	rows: []row{{"4 KiB", []cell{
		{"latency", single, "mean latency"}, {"syncs", single, "syncs on both hosts per write"}, {"busiest thread", single, "busiest thread per write"},
		{"8 writers", "Scattered synced writes, 8", "writes"}, {"until protected", "Takeover", "until protected"},
	}}},
	goals: []goal{{"syncs per write", []string{single, "syncs on"}}, {"busiest thread, of QEMU", []string{single, "busiest"}}},
}

var idleWritesTable = table{
	place: 11, name: "idle-writes", title: "What an idle VM makes a host write",
	how:     "The VM has one raw image on ext4, and no clients. The figures are of the host that writes more.",
	systems: []system{colod, earlier},
	rows: []row{{"idle", []cell{
		{"written per hour", "Hosts' writes", "written per hour"}, {"disk flushes per hour", "Hosts' writes", "disk flushes per hour"},
	}}},
}

var priceTable = table{
	place: 3, name: "price-limit", title: "The price limit at native speed (modelled)",
	how:     "Real programs run natively for 21 s, in the turns that colod chooses. Each pause is modelled for 1 Gbit/s.",
	systems: []system{colod, {"max_pause: 0s", "no `max_pause`"}},
	rows:    []row{makePriceRow("Java", "Java that makes garbage"), makePriceRow("xz", "xz -6")},
	goals:   []goal{{"Java: time paused, modelled", []string{"Java"}}, {"xz: time paused, modelled", []string{"xz"}}},
}

func makePriceRow(title, load string) row {
	load += ", 1 Gbit/s"
	return row{title, []cell{{"modelled time paused", load, "time paused"}, {"modelled longest pause", load, "longest pause"}, {"longest checkpoint", load, "longest checkpoint"}}}
}

var throughputTable = table{
	place: 4, name: "throughput", title: "Debian's services",
	how: "Real clients use an emulated Debian, on a wire without a limit. A checkpoint's *length* runs from the pause until the secondary has loaded it. " +
		"[Will it fit?](../docs/sizing.md#which-services-fit) describes the loads, and gives their times, rates and divergences. " +
		"*Two at once* is the slower of two unprotected VMs that do the same work, so it shows the cost of sharing the processors. " +
		"The ratios and goals are for many clients. Loads with a fixed rate have none.",
	systems: []system{{"lockstep", "colod"}, earlier, {"native", "unprotected"}, twoAtOnce},
	rows:    makeServiceRows(),
	shown:   []string{"pause", "length", "of unprotected", "of two at once"}, // the manual has the others
	goals:   makeServiceGoals(),
}

// twoAtOnce has a line only for the loads that have a rate.
var twoAtOnce = system{services.TwoAtOnce, "two at once"}

func makeServiceGoals() (goals []goal) {
	for name, title := range services.ListLoadsWithRate {
		goals = append(goals, goal{name + ": " + services.ShareOfUnprotected, []string{title, services.ShareOfUnprotected}})
	}
	return goals
}

func makeServiceRows() (rows []row) {
	for name, title := range services.ListLoads {
		rows = append(rows, row{name, []cell{
			{"divergences per 100 operations", title, "of them for a difference"}, {"pause", title, "mean pause"}, {"length", title, "mean length of a checkpoint"},
			{"wait", title, "mean wait"}, {"one client", title, "operations of one client"}, {"its wait", title, "mean wait of one client"},
			{"many clients", title, "operations of many clients"},
			{"of unprotected", title, services.ShareOfUnprotected}, {"of two at once", title, services.ShareOfTwoAtOnce},
		}})
	}
	return rows
}

var comparatorTable = table{
	place: 6, name: "comparator", title: "The comparator beside colo-compare",
	how:     "No VM runs. Both get the same traces of two equal copies, so each checkpoint that they ask for is false. The wanted figures cover all 13 traces.",
	systems: []system{colod, {"QEMU", "QEMU"}},
	rows: []row{
		makeComparatorRow("TCP, 1 flow", "tcp-1448-1:"), makeComparatorRow("TCP, 1,000 flows reordered", "tcp-order:"), makeComparatorRow("small UDP, 1 flow", "udp-64-1:"),
	},
	goals: []goal{{"frames per core, of QEMU, worst trace", []string{"least ratio"}}, {"false checkpoints", []string{"false checkpoints"}}},
}

func makeComparatorRow(title, trace string) row {
	return row{title, []cell{{"frames per core", trace, "frames per CPU second"}, {"false checkpoints per million", trace, "checkpoints asked for per million frames"}}}
}

var bytesTable = table{
	place: 7, name: "data-path", title: "Bulk traffic through the data path",
	how: "Network namespaces stand in for the VMs, and the wire has no limit. *At 1 Gbit/s* limits the client's link. *Kernel* forwards without colod. " +
		"*Per core* divides by the processor time of the busier host's data path.",
	systems: pathSystems,
	rows:    []row{makeBytesRow("download", "down:"), makeBytesRow("upload", "up:"), makeBytesRow("download at 1 Gbit/s", "down-1g:")},
	goals: []goal{
		{"download, per core", []string{"download, 1 connection:"}}, {"upload, per core", []string{"upload, 1 connection:"}},
		{"download at 1 Gbit/s, of kernel", []string{"download", "line of 1 Gbit/s"}},
	},
}

func makeBytesRow(title, load string) row {
	return row{title, []cell{{"throughput", load, "throughput"}, {"per core", load, "throughput per core"}}}
}

var requestsTable = table{
	place: 8, name: "requests", title: "Requests through the data path",
	how:     "One client exchanges a byte over TCP, or 16 clients fetch 10 KiB over HTTP.",
	systems: pathSystems,
	rows:    []row{makeRequestsRow("TCP", "tcp-rr:"), makeRequestsRow("HTTP", "http:")},
	goals:   []goal{{"TCP: median, of kernel", []string{"TCP request", "p50"}}, {"TCP: p99, of kernel", []string{"TCP request", "p99"}}},
}

func makeRequestsRow(title, load string) row {
	return row{title, []cell{{"requests", load, "operations"}, {"per core", load, "operations per core"}, {"median", load, "p50"}, {"p99", load, "p99"}}}
}
