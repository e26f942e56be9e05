package protect

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"colod/cmd/internal/admin/configfile"
	"colod/cmd/internal/admin/doctor"
	"colod/cmd/internal/admin/vmimport"
	"colod/coordinator/api"
	"colod/coordinator/config"
	"colod/coordinator/site"
	"colod/coordinator/site/placement"
	"colod/internal/exitcode"
	"colod/internal/util/usertext"
)

// This file makes the [Plan] of a [Job] (job.go): the new VM's entry for colod.yaml, the obstacles
// on both hosts, and the expected downtime. The source is the old VM or image (source.go), and the
// machine is the hardware that was read from it (vmimport.Machine).

// Check fills the plan with all that can be found out while the VM runs. It changes nothing.
// Obstacles on the hosts are not errors: they go to Problems.
func (j *Job) Check(ctx context.Context) (err error) {
	from := j.Source
	j.reportStep("check", "checking %s and both hosts", from)
	j.state.Off = true
	if j.Options.To, err = filepath.Abs(j.Options.To); err != nil {
		return err
	}
	if from.vm != nil {
		if j.state, err = from.vm.State(ctx); err != nil {
			return err
		}
	}
	if j.Machine, j.description, err = from.readMachine(ctx, j.Options); err != nil {
		return exitcode.UsageError(err)
	}
	self, other, err := j.FindHosts(ctx)
	if err != nil {
		return err
	}
	j.Options.DefaultHosts = []config.PairNode{vmimport.NewPairNode(self), vmimport.NewPairNode(other)}
	name := cmp.Or(j.Options.Name, j.Machine.Name)
	cfg, err := site.LoadConfig(j.Options.Config)
	if err != nil {
		return err
	}
	if slices.ContainsFunc(cfg.Pairs, func(p config.Pair) bool { return p.Name == name }) {
		if _, err := j.Options.Daemon.FetchVMStatus(ctx, name); err == nil {
			return fmt.Errorf("colod already has a VM %s: see colod status %[1]s. For a second VM, %[2]s", name, from.adviseOtherName())
		}
		return fmt.Errorf("%s describes a VM %s, which colod does not know yet: 'colod reload' starts it, and 'colod config remove %[2]s' takes it out", j.Options.Config, name)
	}
	for _, p := range j.VMs {
		if r := p.Record; p.Name == name && r.Exists() && !r.Ended && r.Primary != self.Name {
			return exitcode.UsageError(fmt.Errorf("there is already a VM %s, whose primary is host %s: %s", name, r.Primary, from.adviseOtherName()))
		}
	}
	options := j.Options.Options
	options.Check = !j.state.Off
	j.Name = name
	there, err := j.Describe(ctx, func(files string) (_ []string, err error) {
		if j.Entry != "" { // MakeEntry has changed the machine
			if j.Machine, j.description, err = from.readMachine(ctx, j.Options); err != nil {
				return nil, err
			}
		}
		j.Machine.Files = files
		j.Entry, err = options.MakeEntry(ctx, j.Machine)
		return nil, err
	})
	if err != nil {
		return err
	}
	j.Machine.InUse = false
	j.checkResources(self, other, cfg)
	j.checkOtherHost(self, other)
	return j.checkHosts(ctx, there)
}

// checkResources checks for KVM on both hosts, and for free memory on this one.
func (j *Job) checkResources(self, other *api.ClusterNode, cfg *config.Config) {
	for _, n := range []*api.ClusterNode{self, other} {
		if len(n.Accel) > 0 && !slices.Contains(n.Accel, "kvm") && cfg.Spare.Env["LD_PRELOAD"] == "" { // the lab preloads what repairs QEMU
			j.addProblem(n.Name, "KVM does not work there, and without it colod cannot protect a VM (colod doctor)")
		}
	}
	free := self.MemFree
	if !j.state.Off {
		free += uint64(j.Machine.Memory)
	}
	if need := uint64(j.Machine.Memory) + placement.Overhead; free < need {
		j.addProblem(self.Name, fmt.Sprintf("%s of memory are free, and the VM needs %s", usertext.FormatSize(free), usertext.FormatSize(need)))
	}
}

// checkOtherHost checks that the VM can be placed on the other host.
func (j *Job) checkOtherHost(self, other *api.ClusterNode) {
	needs := placement.Needs{QEMU: self.QEMU, Machine: j.Machine.Type, CPU: j.Machine.CPU}
	facts := placement.Facts{Node: other.Node}
	facts.MemFree = math.MaxUint64 // the memory is not checked here
	j.addProblem(other.Name, strings.Join(placement.Check(needs, facts), "; "))
}

// checkHosts runs the doctor on this host, compares both hosts' free space with the disks, and
// estimates the downtime.
func (j *Job) checkHosts(ctx context.Context, there *api.SiteHost) error {
	bare, _, _ := strings.Cut(j.Entry, "    cdroms:\n") // the CD images are not copied yet
	here, err := configfile.AddVM(ctx, j.Options.Config, bare, "", true)
	if err != nil {
		return err
	}
	if j.Source.vm != nil {
		j.Notes = append(j.Notes, j.Source.vm.Leftovers()...)
	}
	here.Findings = slices.DeleteFunc(here.Findings, func(f doctor.Finding) bool { return f.Check == "memory" })
	here.Free += j.Machine.Left()
	var rate int64
	for _, d := range j.Machine.Disks {
		need, _, err := d.Room(ctx, j.Options.To)
		if err != nil {
			return err
		}
		j.CopyBytes += need
		rate = cmp.Or(rate, measureCopyRate(ctx, d.Source, j.Options.To))
	}
	problems, notes := JudgeHosts(here, there, j.CopyBytes)
	j.Problems, j.Notes = append(j.Problems, problems...), append(j.Notes, notes...)
	j.Downtime = time.Duration(float64(j.CopyBytes)/float64(max(rate, 1))*float64(time.Second)) + 30*time.Second // to shut down and to boot
	return nil
}

// JudgeHosts returns the obstacles in both hosts' checks of a VM's entry, and their notes. here is
// this host's result, and there is the other host's. need is the disks' data in bytes.
func JudgeHosts(here *configfile.Change, there *api.SiteHost, need int64) (problems, notes []string) {
	add := func(to *[]string, host, what string) {
		*to = append(*to, "host "+host+": "+strings.TrimSuffix(what, "; "))
	}
	checkRoom := func(host string, free int64) {
		if free < need {
			add(&problems, host, fmt.Sprintf("%s are free for images, and the disks need %s", usertext.FormatSize(uint64(free)), usertext.FormatSize(uint64(need))))
		}
	}
	for _, f := range here.Findings {
		if f.Level == doctor.Bad {
			add(&problems, here.Host, f.What+"; "+f.Cure)
		} else if f.Level == doctor.Note && f.Check == "fit" {
			add(&notes, here.Host, f.What+"; "+f.Cure)
		}
	}
	checkRoom(here.Host, here.Free)
	for _, c := range there.Open {
		add(&problems, there.Node, c.Reason)
	}
	for _, text := range there.Warnings {
		add(&notes, there.Node, text)
	}
	if there.Entry != "" {
		checkRoom(there.Node, there.Free)
	} else if len(there.Open) == 0 {
		add(&problems, there.Node, "it has not checked the VM; "+there.Unreached)
	}
	return problems, notes
}

// measureCopyRate returns how many bytes per second can be copied from source to dir, or 0 if that
// cannot be measured.
func measureCopyRate(ctx context.Context, source, dir string) int64 {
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

// addProblem records an obstacle on a host, unless what is empty.
func (p *Plan) addProblem(host, what string) {
	if what != "" {
		p.Problems = append(p.Problems, fmt.Sprintf("host %s: %s", host, what))
	}
}
