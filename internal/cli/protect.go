package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/sys/unix"

	"colod/coordinator/api"
	"colod/coordinator/config"
	"colod/coordinator/pair"
	"colod/coordinator/placement"
	"colod/coordinator/registry"
	"colod/internal/admin/doctor"
	"colod/internal/admin/hypervisor"
	"colod/internal/admin/vmimport"
	"colod/internal/util/termsafe"
	"colod/qmp"
)

type protectOptions struct {
	importOptions
	with, ssh, memory string
	smp               int
	yes               bool
	shutdown, timeout time.Duration // timeout 0: however long it takes
}

func (c *cli) protectCommand() *cobra.Command {
	var o protectOptions
	cmd := c.opCommand("protect", pair.OpProtect, &api.OpRequest{}, "Protect a guest now, or bring a VM to colod",
		`Protect PAIR copies the guest to another node and waits until it is protected. colod does this
automatically, unless auto_protect is off.

Protect VM brings a VM of this host to colod: a domain of libvirt, a VM of Proxmox VE by its
number, a disk image, or an appliance or backup that 'colod import' reads. While the VM runs,
it checks both hosts and proves that their QEMUs can do COLO. It says what will change and how
long the VM will be off, and asks. Then it shuts the guest down, copies its disks, and starts it
as a protected pair. If something fails before that, the old VM is started again. Its own disks
are only read.

colod changes the configuration of the other node over ssh.`,
		`  colod protect guest1 --timeout 10m
  colod protect web1 --check
  colod protect web1
  colod protect 100 --yes
  colod protect ./web1.qcow2 --memory 4G --smp 2`)
	operate := cmd.RunE
	cmd.Use = "protect [PAIR|VM]"
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if len(args) == 0 {
			return operate(cmd, args)
		}
		timeout, _ := cmd.Flags().GetDuration("timeout") // it is there: opCommand has made it
		if cmd.Flags().Changed("timeout") {
			o.timeout = timeout
		}
		ctx, cancel := context.WithTimeout(cmd.Context(), min(timeout, patience))
		st, err := c.client().Status(ctx)
		cancel()
		if err != nil || slices.ContainsFunc(st.Pairs, func(p api.PairStatus) bool { return p.Pair == args[0] }) {
			return operate(cmd, args)
		}
		from, err := findVM(cmd.Context(), args[0])
		if err != nil {
			return err
		}
		if from == nil {
			return fmt.Errorf("%w; this host has no VM and no disk image of this name either", operate(cmd, args))
		}
		o.bios = cmd.Flags().Changed("uefi") && !o.uefi
		return c.bringVM(cmd, from, o)
	}
	f := cmd.Flags()
	f.BoolVar(&o.check, "check", false, "of a VM, only check and say what would happen")
	f.BoolVar(&o.yes, "yes", false, "of a VM, do not ask")
	f.StringVar(&o.with, "with", "", "node that gets the copy of a VM, if there are several")
	f.StringVar(&o.ssh, "ssh", "", "the other node's host, as ssh knows it (default: the node's name, then its address)")
	f.StringVar(&o.name, "name", "", "name of the new pair (default: that of the VM)")
	f.StringVar(&o.bridge, "bridge", "", "bridge for a VM that names none; one for each of several network cards: br0,br1")
	o.diskFlag(cmd)
	f.StringVar(&o.format, "format", "", "format of a disk image, such as raw (default: detected)")
	f.BoolVar(&o.uefi, "uefi", false, "the guest of a file boots by UEFI, or with --uefi=false by BIOS (default: as the file or its "+
		"disk says)")
	f.StringVar(&o.memory, "memory", "", "memory of the guest, such as 4G (default: that of the VM, and 1G for a disk image)")
	f.IntVar(&o.smp, "smp", 0, "number of its processors (default: that of the VM, and 1 for a disk image)")
	f.StringVar(&o.to, "to", imagesDir, "directory for the copies of the disks, on both hosts")
	f.DurationVar(&o.shutdown, "shutdown-timeout", 3*time.Minute, "how long a VM may take to shut down")
	f.StringVar(&o.config, "config", defaultConfig, "configuration file, which gets the new pair")
	return cmd
}

// outsider is a VM that colod does not run yet.
type outsider struct {
	vm    *hypervisor.VM // nil for a disk image
	image string
}

func (s *outsider) String() string {
	if s.vm != nil {
		return s.vm.String()
	}
	what := map[string]string{
		".ova": "appliance ", ".ovf": "appliance ", ".vmx": "VM of VMware ", ".vma": "backup ", ".zst": "backup ", ".gz": "backup ", ".lzo": "backup ",
	}
	return cmp.Or(what[strings.ToLower(filepath.Ext(s.image))], "disk image ") + s.image
}

// findVM is what a name means on this host, nil for nothing.
func findVM(ctx context.Context, name string) (*outsider, error) {
	var found []outsider
	var ways []string
	if st, err := os.Stat(name); err == nil && !st.IsDir() && filepath.Ext(name) != ".conf" {
		path := name
		if !strings.Contains(path, "/") {
			path = "./" + path
		}
		found, ways = append(found, outsider{image: name}), append(ways, path+" for the disk image")
	}
	if id, ok := strings.CutSuffix(filepath.Base(name), ".conf"); ok {
		name = hypervisor.Proxmox + ":" + id
	}
	if !strings.Contains(name, "/") {
		all, err := hypervisor.Find(ctx, name)
		if err != nil && len(found) == 0 {
			return nil, fmt.Errorf("look for %s: %w", name, err)
		}
		for i := range all {
			found, ways = append(found, outsider{vm: &all[i]}), append(ways, all[i].Word()+" for "+all[i].String())
		}
	}
	switch len(found) {
	case 0:
		return nil, nil
	case 1:
		return &found[0], nil
	}
	return nil, usageError(fmt.Errorf("%s may mean several things: write %s", name, strings.Join(ways, ", or ")))
}

// machine reads how the VM is made.
func (s *outsider) machine(ctx context.Context, o *protectOptions) (m *vmimport.Machine, text string, err error) {
	if s.vm == nil {
		m, err = readSource(ctx, s.image, o.importOptions)
	} else if text, err = s.vm.Description(ctx); err == nil && s.vm.Program == hypervisor.Proxmox {
		m, err = fromProxmox([]byte(strings.Replace("\n"+text, "\nonboot: 1", "", 1)), s.vm.ID()) // that is changed here
	} else if err == nil {
		m, err = vmimport.FromDomain([]byte(text))
	}
	if err != nil {
		return nil, "", err
	}
	if o.memory != "" {
		memory, err := config.ParseSize(o.memory)
		if err != nil {
			return nil, "", fmt.Errorf("--memory: %w", err)
		}
		m.Memory = int64(memory)
	}
	m.SMP = cmp.Or(o.smp, m.SMP)
	if s.vm == nil && o.memory != "" {
		m.Differs = slices.DeleteFunc(m.Differs, func(d string) bool { return strings.HasPrefix(d, "the guest gets 1 processor") })
	}
	return m, text, nil
}

// plan is what is known of a VM and both hosts before anything is changed.
type plan struct {
	from     *outsider
	text     string // the VM's own description
	state    hypervisor.State
	m        *vmimport.Machine
	entry    string
	other    *otherHost
	replace  string          // for colod config add there
	pairs    []registry.Pair // of all nodes
	copied   int64           // bytes
	off      time.Duration
	problems []string
	notes    []string // what the administrator has to see to
}

// bringVM makes a protected pair of a VM.
func (c *cli) bringVM(cmd *cobra.Command, from *outsider, o protectOptions) error {
	ctx, stop := untilHangup(cmd.Context())
	defer stop()
	v := &move{cli: c, o: &o, bar: newProgress(c.err)}
	v.step("check", "checking %s and both hosts", from)
	err := v.look(ctx, from)
	if err != nil {
		return fmt.Errorf("protect %s: nothing was changed: %w", from, err)
	}
	v.show()
	if len(v.problems) > 0 {
		return fmt.Errorf("protect %s: nothing was changed: %s", from, strings.Join(v.problems, "; "))
	}
	if o.check {
		return nil
	}
	if keys, ok := cmd.InOrStdin().(io.Writer); !o.yes && (!ok || !isTerminal(keys)) {
		return usageError(errors.New("nothing was changed: without a terminal, add --yes"))
	}
	if err := c.confirm(cmd.InOrStdin(), "", v.m.Name, o.yes); err != nil {
		return err
	}
	if err := v.run(ctx); err != nil {
		return fmt.Errorf("protect %s: %w", from, err)
	}
	return v.awaitProtection(ctx)
}

// look checks everything that can be checked while the VM runs.
func (v *move) look(ctx context.Context, from *outsider) (err error) {
	v.from = from
	v.state.Off = true
	if v.o.to, err = filepath.Abs(v.o.to); err != nil {
		return err
	}
	if from.vm != nil {
		if v.state, err = from.vm.State(ctx); err != nil {
			return err
		}
	}
	if v.m, v.text, err = from.machine(ctx, v.o); err != nil {
		return usageError(err)
	}
	self, other, err := v.nodes(ctx)
	if err != nil {
		return err
	}
	v.o.known = []config.PairNode{{Name: self.Name, Address: self.Address, Paths: self.Node.Paths}, {Name: other.Name, Address: other.Address, Paths: other.Node.Paths}}
	name := cmp.Or(v.o.name, v.m.Name)
	cfg, err := config.LoadToExtend(v.o.config)
	if err != nil {
		return err
	}
	if slices.ContainsFunc(cfg.Pairs, func(p config.Pair) bool { return p.Name == name }) {
		return fmt.Errorf("%s describes a pair %s, which colod does not know yet: 'systemctl restart colod' starts its guest, and 'colod config remove %[2]s' takes it out", v.o.config, name)
	}
	for _, p := range v.pairs {
		if r := p.Record; p.Name == name && r.Exists() && !r.Ended && r.Speaker != self.Name {
			return usageError(fmt.Errorf("there is a pair %s already, whose primary is %s: choose another name (--name)", name, r.Speaker))
		}
	}
	v.m.Files = freeName(v.o.to, name)
	look := v.o.importOptions
	look.check = !v.state.Off
	if v.entry, err = v.describe(ctx, v.m, look); err != nil {
		return err
	}
	v.m.InUse = false
	for _, n := range []*api.ClusterNode{self, other} {
		if len(n.Accel) > 0 && !slices.Contains(n.Accel, "kvm") && cfg.Spare.Env["LD_PRELOAD"] == "" { // the lab preloads what repairs QEMU
			v.problem("node %s: %s", n.Name, "KVM does not work there, and without it colod cannot protect a guest (colod doctor --kvm)")
		}
	}
	free := self.MemFree
	if !v.state.Off {
		free += uint64(v.m.Memory)
	}
	if need := uint64(v.m.Memory) + placement.Overhead; free < need {
		v.problem("node %s: %s", self.Name, fmt.Sprintf("%s of memory are free, and the guest needs %s", size(free), size(need)))
	}
	host, _, err := net.SplitHostPort(other.Address)
	if err != nil {
		return err
	}
	needs, facts := placement.Needs{QEMU: self.QEMU}, placement.Facts{Name: other.Name, QEMU: other.QEMU, Maintenance: other.Maintenance, MemFree: math.MaxUint64}
	if v.other, err = findHost(ctx, other.Name, host, v.o.ssh); err != nil {
		if ctx.Err() != nil || v.o.ssh != "" || !other.Spare || len(v.m.Cards) > 1 || len(v.m.CDROMs) > 0 {
			return err
		}
		v.other = &otherHost{node: other.Name}
		needs.Memory, needs.Machine, needs.CPU = uint64(v.m.Memory), v.m.Type, v.m.CPU
		facts.MemFree, facts.MemTotal, facts.Machines, facts.CPUs = other.MemFree, other.MemTotal, other.Machines, other.Models
	}
	v.problem("node %s: %s", other.Name, strings.Join(placement.Check(needs, facts), "; "))
	bare, _, _ := strings.Cut(v.entry, "    cdroms:\n") // they are not there yet
	here, err := addPair(ctx, v.o.config, bare, "", true)
	if err != nil {
		return err
	}
	hosts := []*configChange{here}
	if v.other.ssh != "" {
		there, err := v.checkOther(ctx, bare)
		if err != nil {
			return err
		}
		hosts = append(hosts, there)
	}
	v.judgeUnproven(self, other, hosts[1:])
	if from.vm != nil {
		v.notes = append(v.notes, from.vm.Leftovers()...)
	}
	here.Findings = slices.DeleteFunc(here.Findings, func(f doctor.Finding) bool { return f.Check == "memory" })
	here.Free += v.m.Left()
	var rate int64
	for _, d := range v.m.Disks {
		need, _, err := d.Room(ctx, v.o.to)
		if err != nil {
			return err
		}
		v.copied += need
		rate = cmp.Or(rate, copyRate(ctx, d.Source, v.o.to))
	}
	for _, h := range hosts {
		for _, f := range h.Findings {
			if f.Level == doctor.Bad {
				v.problem("node %s: %s", h.Node, strings.TrimSuffix(f.What+"; "+f.Cure, "; "))
			}
		}
		if h.Free < v.copied {
			v.problem("node %s: %s", h.Node, fmt.Sprintf("%s are free for images, and the disks need %s", size(uint64(h.Free)), size(uint64(v.copied))))
		}
	}
	v.off = time.Duration(float64(v.copied)/float64(max(rate, 1))*float64(time.Second)) + 30*time.Second // to shut down and to boot
	return nil
}

// judgeUnproven goes by the version of the other node's QEMU if that node has not tried COLO: ssh
// does not reach it, or its colod is older. This host's proof counts for the same version there.
func (v *move) judgeUnproven(self, other *api.ClusterNode, answers []*configChange) {
	tried := len(answers) > 0 && slices.ContainsFunc(answers[0].Findings, func(f doctor.Finding) bool { return f.Check == doctor.CheckCOLO })
	if tried {
		return
	}
	var version qmp.Version
	_, err := fmt.Sscanf(other.QEMU, "%d.%d.%d", &version.Major, &version.Minor, &version.Micro)
	if support, why := version.Support(); err == nil && other.QEMU != self.QEMU && (support == qmp.Faulty || support == qmp.Unsupported) {
		v.problem("node %s: %s", other.Name, why+"; update QEMU there, then restart colod")
		return
	}
	v.notes = append(v.notes, fmt.Sprintf("COLO was not tried on node %s: run 'colod doctor' of this release there first", other.Name))
}

// checkOther asks the other host about the pair. It may describe one of this name since an earlier try that ended with the power. If no guest
// has ever run by that, it gives way.
func (v *move) checkOther(ctx context.Context, entry string) (*configChange, error) {
	there, err := v.other.config(ctx, entry, "add --check")
	if err == nil || slices.ContainsFunc(v.pairs, func(p registry.Pair) bool { return p.Name == v.m.Name && p.Record.Exists() }) {
		return there, err
	}
	replace := " --replace " + shellWord(v.m.Name)
	if there, bad := v.other.config(ctx, entry, "add --check"+replace); bad == nil {
		v.replace = replace
		return there, nil
	}
	return nil, err
}

// problem notes what stands in the way, if it is something.
func (p *plan) problem(format, node, what string) {
	if what != "" {
		p.problems = append(p.problems, fmt.Sprintf(format, node, what))
	}
}

// nodes are this node and that of the copy.
func (v *move) nodes(ctx context.Context) (self, other *api.ClusterNode, err error) {
	cl, err := v.fetchCluster(ctx)
	if err != nil {
		return nil, nil, err
	}
	v.pairs = cl.Pairs
	var names []string
	for i := range cl.Nodes {
		n := &cl.Nodes[i]
		switch {
		case n.Name == cl.Node:
			self = n
		case v.o.with == n.Name || v.o.with == "" && n.Up:
			other = n
			names = append(names, n.Name)
		}
	}
	switch {
	case self == nil:
		return nil, nil, fmt.Errorf("node %s does not know itself yet: wait some seconds", cl.Node)
	case len(names) > 1:
		return nil, nil, usageError(fmt.Errorf("which node gets the copy? Name it: --with %s", strings.Join(names, ", or --with ")))
	case other == nil && v.o.with != "":
		return nil, nil, usageError(fmt.Errorf("there is no node %s: see colod nodes", v.o.with))
	case other == nil || !other.Up:
		return nil, nil, fmt.Errorf("node %s is not connected with the other node: see colod nodes", cl.Node)
	}
	return self, other, nil
}

// freeName is a name for copies that no file has: images of a guest are never replaced.
func freeName(dir, name string) string {
	for i := 1; ; i++ {
		try := name
		if i > 1 {
			try += fmt.Sprintf("-%d", i)
		}
		taken := false
		for _, end := range []string{".qcow2", "-vd?.qcow2", "-cdrom*.iso", "-vars.fd"} {
			there, _ := filepath.Glob(filepath.Join(dir, try+end)) // the names of pairs are no patterns
			taken = taken || len(there) > 0
		}
		if !taken {
			return try
		}
	}
}

// copyRate measures how fast a disk can be copied to a directory, in bytes a second; 0 if it cannot be found out.
func copyRate(ctx context.Context, source, dir string) int64 {
	in, err := os.Open(source)
	if err != nil {
		return 0
	}
	defer in.Close()
	_ = unix.Fadvise(int(in.Fd()), 0, 0, unix.FADV_DONTNEED) // what is in memory says nothing of the rest
	out, err := os.CreateTemp(dir, ".rate-*")
	if err != nil {
		return 0
	}
	defer os.Remove(out.Name())
	defer out.Close()
	began, n, buf := time.Now(), int64(0), make([]byte, 4<<20)
	for time.Since(began) < 2*time.Second && n < 256<<20 && ctx.Err() == nil {
		k, err := in.Read(buf)
		if _, bad := out.Write(buf[:k]); err != nil || bad != nil {
			break
		}
		n += int64(k)
	}
	if out.Sync() != nil {
		return 0
	}
	return int64(float64(n) / time.Since(began).Seconds())
}

// show says what will happen.
func (v *move) show() {
	if v.json {
		v.line(map[string]any{"step": "plan", "pair": v.m.Name, "config": v.entry, "differs": append([]string{}, v.m.Differs...), "bytes": v.copied,
			"off_seconds": int(v.off.Seconds()), "other": v.other.node, "problems": append([]string{}, v.problems...),
			"notes": append([]string{}, v.notes...)})
		return
	}
	w, first := v.out, "Both hosts get the description of the pair, and colod is restarted there."
	if v.other.ssh == "" {
		first = "This host gets the description of the pair, and colod is restarted here. Node " + v.other.node + " cannot be reached by ssh: it gets the description from colod here, and its disk space is not checked."
	}
	fmt.Fprintf(w, "%s becomes pair %s.\n\nWhat changes for the guest:\n", termsafe.Line(v.from.String()), v.m.Name)
	for _, d := range v.m.Differs {
		fmt.Fprintf(w, "  - %s\n", termsafe.Line(d))
	}
	fmt.Fprintf(w, `
What happens:
  - %s Other guests keep running, and are unprotected for a moment.
  - The VM is off for about %s: it is shut down, %s are copied to %s, and colod starts it. The old disks stay.
  - colod copies the guest to node %s while it runs. Then it is protected.
If something fails before colod runs the guest, the old VM is started again.
`, first, v.off.Round(10*time.Second), size(uint64(v.copied)), v.o.to, v.other.node)
	if len(v.notes) > 0 {
		fmt.Fprintf(w, "\nWhat is left to you:\n")
	}
	for _, note := range v.notes {
		fmt.Fprintf(w, "  - %s\n", termsafe.Line(note))
	}
}
