package e2e

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"colod/cmd/internal/admin/backup"
	"colod/coordinator/config"
	"colod/deploy/lab"
	"colod/deploy/lab/workload/client"
	"colod/deploy/lab/workload/image"
)

// ordinaryVM is an administrator's own VM in a lab.
type ordinaryVM struct {
	*lab.Lab
	dir string // of its disk, key and certificate
}

// TestOrdinaryVM: an administrator's own Debian, with two network cards, is imported and protected.
// Its QEMU dies while its web server and database are in use, it is restarted from inside, and its
// QEMU dies again. Each time its agent answers afterwards. It is backed up and shut down from
// inside, and the backup boots. In full it boots by UEFI, and there are twenty takeovers, each
// after the secondary has followed for two minutes under use of the agent, with a restart after
// each fifth, too. Then its clock is watched in each mode, it gets several processors, and it uses
// a licence dongle.
func TestOrdinaryVM(t *testing.T) {
	needLab(t)
	// Alone: its two copies keep two processors busy, and beside another lab they need too long for
	// a reboot.
	backups := t.TempDir()
	var last ordinaryBackup
	t.Run("takeovers", func(t *testing.T) { last = takeovers(t, backups) })
	if long {
		t.Run("clock", clocks)
		t.Run("processors", processors)
		t.Run("dongle", dongles)
	}
	if last.path != "" { // unless the takeovers have failed, or were not asked for
		besideEarly(t)
		last.boots(t)
	}
}

// ordinaryBackup is a backup of the VM.
type ordinaryBackup struct {
	path    string // of its image
	dir     string // of the VM's key and certificate
	counted int64  // by the database before it was begun
}

// takeovers returns a backup, which is in the directory to.
func takeovers(t *testing.T, to string) ordinaryBackup {
	vm := importedVM(t, "lockstep", "scsi", 1)
	vm.trims(t)
	vm.precedes(t)
	follow := time.Duration(0)
	if long {
		follow = 2 * time.Minute
	}
	for round := 1; round <= rounds(2, 20); round++ {
		vm.takeOver(t, follow)
		if round == 1 || round%5 == 0 {
			vm.reboot(t)
		}
	}
	v := vm.visit(t)
	last := vm.backUp(t, v, to)
	v.leave(t)

	if out, err := vm.ssh(t.Context(), "systemctl poweroff"); err != nil {
		t.Logf("the connection ended with the guest: %v: %s", err, out)
	}
	if err := vm.AwaitState(t.Context(), "stopped"); err != nil {
		t.Fatal(err)
	}
	return last
}

// visit begins visits on both cards.
func (vm ordinaryVM) visit(t *testing.T) *visitors {
	t.Helper()
	return visit(t, vm.Lab, filepath.Join(vm.dir, "web1.pem"), image.IPv4, lab.CardIPv4(1))
}

// backUp makes a backup under visitors, while the agent holds the file systems still.
func (vm ordinaryVM) backUp(t *testing.T, v *visitors, to string) ordinaryBackup {
	t.Helper()
	began, counted := time.Now(), v.last.Load()
	out, err := backUp(t.Context(), vm.Lab, status(t, vm.Lab).Speaker, filepath.Join(to, "backup")+"/", "--json").Output()
	var res backup.Result
	if err == nil {
		err = json.Unmarshal(out, &res)
	}
	if err != nil || len(res.Files) != 2 || !res.Compared || !res.Frozen {
		t.Fatalf("backup: %v\n%s", err, out)
	}
	t.Logf("backed up after %.1f s", time.Since(began).Seconds())
	v.goOn(t, "after the backup")
	return ordinaryBackup{res.Files[0].Path, vm.dir, counted}
}

// domain is the VM as virsh dumpxml writes it, with its firmware and the path of its disk. colod
// lab has the second card's address.
const domain = `<domain type='kvm'>
  <name>web1</name>
  <memory unit='MiB'>512</memory>
  <vcpu>1</vcpu>
  <os%s><type arch='x86_64' machine='pc'>hvm</type><boot dev='hd'/></os>
  <devices>
    <disk type='file' device='disk'><driver name='qemu' type='qcow2'/><source file='%s'/><target dev='%s' bus='%[4]s'/></disk>
    <interface type='bridge'><mac address='52:54:00:77:65:62'/><source bridge='lan'/><model type='virtio'/></interface>
    <interface type='bridge'><mac address='52:54:00:c0:10:0e'/><source bridge='storage'/><model type='virtio'/></interface>
    <channel type='unix'><target type='virtio' name='org.qemu.guest_agent.0'/></channel>
  </devices>
</domain>`

// ordinaryDisk returns the directory with the VM's disk. kind is what deploy/test/disk.sh can be
// asked for.
func ordinaryDisk(t *testing.T, kind ...string) (dir string) {
	t.Helper()
	began := time.Now()
	cmd := exec.CommandContext(t.Context(), "../../../../deploy/test/disk.sh", kind...)
	out, err := cmd.Output()
	if err != nil {
		var exit *exec.ExitError
		errors.As(err, &exit)
		t.Fatalf("make the VM's disk: %v\n%s", err, exit.Stderr)
	}
	t.Logf("the VM's disk is there after %.0f s", time.Since(began).Seconds())
	return strings.TrimSpace(string(out))
}

// importedVM brings the VM with colod import and protects it. bus is what its disk is connected to.
func importedVM(t *testing.T, mode, bus string, smp int) ordinaryVM {
	t.Helper()
	dir, began := ordinaryDisk(t), time.Now()
	cmd := exec.CommandContext(t.Context(), program, "import", "-", "--json", "--node", "a=198.51.100.1", "--node", "b=198.51.100.2",
		"--bridge", lab.Bridge+",br1", "--to", t.TempDir())
	firmware, device := "", map[string]string{"virtio": "vda", "scsi": "sda"}[bus]
	if long {
		firmware = " firmware='efi'"
	}
	cmd.Stdin = strings.NewReader(fmt.Sprintf(domain, firmware, filepath.Join(dir, "disk.qcow2"), device, bus))
	out, err := cmd.Output()
	var got struct {
		Config string
		Disks  []struct{ Path string }
	}
	if err == nil {
		err = json.Unmarshal(out, &got)
	}
	if err != nil || len(got.Disks) != 1 {
		t.Fatalf("colod import: %v\n%s", err, out)
	}
	entry := strings.ReplaceAll(strings.Replace(got.Config, "- ", "  ", 1), "\n    ", "\n")
	vmConfig, err := config.CheckPair("entry", []byte(strings.TrimSpace(entry)))
	if err != nil {
		t.Fatalf("the entry of colod import: %v\n%s", err, got.Config)
	}
	if len(vmConfig.Networks) != 2 || vmConfig.VM.UEFI() != long || vmConfig.VM.DiskBus != bus || !vmConfig.VM.OwnAgent() {
		t.Errorf("the entry of colod import: %+v", vmConfig)
	}
	t.Logf("imported after %.1f s", time.Since(began).Seconds())
	own := &lab.Own{Image: got.Disks[0].Path, MAC: vmConfig.Cards()[0].MAC, UEFI: vmConfig.VM.UEFI(), SCSI: vmConfig.VM.DiskBus == "scsi"}
	l := up(t, "debian", lab.Options{Mode: mode, SMP: smp, Own: own, Cards: 2, Agent: true, Memory: "512M", QEMU: os.Getenv("COLOD_QEMU"),
		MoreDisks: []lab.Disk{{Size: "16M", Kind: "replicated"}}}) // a raw image
	t.Cleanup(func() {
		if t.Failed() {
			t.Logf("logs of the nodes:\n%s", l.Logs(60))
		}
	})
	vm := ordinaryVM{l, dir}
	vm.serving(t, func(string) bool { return true })
	return vm
}

// trims deletes a large file, and sees the images of both hosts get smaller.
func (vm ordinaryVM) trims(t *testing.T) {
	t.Helper()
	if err := vm.AwaitState(t.Context(), "protected"); err != nil {
		t.Fatal(err)
	}
	used := func() (n [2]int64) { // MiB
		t.Helper()
		for i, host := range []string{lab.HostA, lab.HostB} {
			st, err := os.Stat(vm.DiskImage(host))
			if err != nil {
				t.Fatal(err)
			}
			n[i] = st.Sys().(*syscall.Stat_t).Blocks >> 11
		}
		return n
	}
	vm.run(t, "fstrim /")
	empty := used()
	vm.run(t, "dd if=/dev/urandom of=/large bs=1M count=100 && sync")
	full := used()
	vm.run(t, "rm /large && sync && fstrim /")
	after := used()
	for i := range empty {
		if full[i] < empty[i]+100 || after[i] > empty[i]+10 {
			t.Errorf("image %d: %d MiB, with a file of 100 MiB more %d, after its end %d", i, empty[i], full[i], after[i])
		}
	}
	// A checkpoint waits for what is trimmed at once.
	if out, err := vm.ssh(t.Context(), "cat /sys/block/sd[ab]/queue/discard_max_bytes"); err != nil || out != "2097152\n2097152" {
		t.Errorf("the guest can trim %q bytes at a time of its two disks, want 2 MiB: %v", out, err)
	}
	t.Logf("images of the two nodes, MiB: %v, with a file of 100 MiB more %v, after fstrim %v", empty, full, after)
}

func (vm ordinaryVM) ssh(ctx context.Context, command string, options ...string) (string, error) {
	args := append([]string{"ssh"}, client.SSHArgs(filepath.Join(vm.dir, "id_ed25519"), filepath.Join(vm.dir, "known_hosts"))...)
	// A VM that restarts may not end its connections: the client has to ask.
	args = append(append(args, "-o", "ServerAliveInterval=5", "-o", "ServerAliveCountMax=6"), options...)
	out, err := vm.Command(ctx, lab.Client, append(args, "root@"+image.IPv4, command)...).CombinedOutput()
	return strings.TrimSpace(string(out)), err
}

// takeOver lets the primary's QEMU die under visitors, after the secondary has followed for some
// time under use of the agent: each backup has it freeze the file systems, and each new connection
// costs a checkpoint, for which it sets the clock.
func (vm ordinaryVM) takeOver(t *testing.T, follow time.Duration) {
	t.Helper()
	if err := vm.AwaitState(t.Context(), "protected"); err != nil {
		t.Fatal(err)
	}
	start := time.Now()
	v := vm.visit(t)
	if follow > 0 {
		if err := os.Remove(vm.backUp(t, v, t.TempDir()).path); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Until(start.Add(follow)))
	}
	before := status(t, vm.Lab)
	if !replicating(before) || before.Since.After(start) {
		t.Errorf("the secondary has not followed all the time: %s since %s: %s", before.State, before.Since, before.Reason)
	}
	fault(t, vm.Lab, lab.KillQEMU, before.Speaker)
	now, took := awaitPrimary(t, vm.Lab, before)
	t.Logf("%s -> %s after %v: %s", before.Speaker, now.Speaker, took.Round(time.Millisecond), now.Reason)
	vm.answers(t, time.Now())
	v.goOn(t, "after the takeover")
	if err := vm.AwaitState(t.Context(), "protected"); err != nil {
		t.Fatal(err)
	}
	v.leave(t)
}

// precedes waits until the VM runs its agent, and the program that sets its clock, before other
// programs. Each new connection costs a checkpoint, for which the clock is set.
func (vm ordinaryVM) precedes(t *testing.T) {
	t.Helper()
	for start := time.Now(); ; {
		nice, err := vm.ssh(t.Context(), "ps -o ni=,comm= -C qemu-ga,colod-clock")
		if err == nil && strings.Join(strings.Fields(nice), " ") == "-19 qemu-ga -19 colod-clock" {
			return
		}
		if time.Since(start) > 2*time.Minute {
			t.Fatalf("the agent and what sets the clock have no precedence: %q, %v", nice, err)
		}
	}
}

// answers waits until the agent has told the new primary the VM's clock.
func (vm ordinaryVM) answers(t *testing.T, since time.Time) {
	t.Helper()
	for {
		st, err := vm.Status(t.Context())
		if err == nil && st.Clock != nil && st.Clock.LagMS != nil && st.Clock.Answered.After(since) {
			t.Logf("the agent answers after %.1f s; the guest's clock is %.0f ms behind", time.Since(since).Seconds(), *st.Clock.LagMS)
			return
		}
		if time.Since(since) > 2*time.Minute {
			t.Fatalf("the agent does not answer: %+v, %v", st, err)
		}
		time.Sleep(100 * time.Millisecond)
	}
}

// reboot restarts the VM from inside, and returns when it serves and is protected.
func (vm ordinaryVM) reboot(t *testing.T) {
	t.Helper()
	const id = "cat /proc/sys/kernel/random/boot_id"
	before, err := vm.ssh(t.Context(), id)
	if err != nil {
		t.Fatalf("%v: %s", err, before)
	}
	start := time.Now()
	if out, err := vm.ssh(t.Context(), "systemctl reboot"); err != nil {
		t.Logf("the connection ended with the guest: %v: %s", err, out)
	}
	vm.serving(t, func(id string) bool { return id != before })
	t.Logf("rebooted from inside after %.0f s", time.Since(start).Seconds())
}

// serving waits until the VM's servers have started, in a boot that is right.
func (vm ordinaryVM) serving(t *testing.T, right func(id string) bool) {
	t.Helper()
	for start := time.Now(); ; time.Sleep(time.Second) {
		// A login costs an emulated VM seconds, which its boot needs. So none is tried before
		// the database listens.
		id, err := "", vm.In(lab.Client, func() error {
			conn, err := net.DialTimeout("tcp", image.IPv4+":5432", 5*time.Second)
			if err != nil {
				return err
			}
			return conn.Close()
		})
		if err == nil {
			id, err = vm.ssh(t.Context(), "cat /proc/sys/kernel/random/boot_id && systemctl is-active --quiet nginx && systemctl is-active --quiet postgresql@15-main")
		}
		if err == nil && right(id) {
			return
		} else if time.Since(start) > 10*time.Minute { // an emulated, protected VM needs two minutes on a fast host
			t.Fatalf("the guest has not booted: %v: %s", err, id)
		}
	}
}

// boots starts the backup, whose database must have all that was answered before it was begun.
func (b ordinaryBackup) boots(t *testing.T) {
	t.Helper()
	l := up(t, "restored", lab.Options{Own: &lab.Own{Image: b.path, UEFI: long}, Native: !long, Memory: "512M"})
	ordinaryVM{l, b.dir}.serving(t, func(string) bool { return true })
	v := visit(t, l, filepath.Join(b.dir, "web1.pem"), image.IPv4)
	v.leave(t)
	if v.first < b.counted {
		t.Errorf("the backup's database counted to %d, want at least %d", v.first, b.counted)
	}
}
