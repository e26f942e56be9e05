package e2e

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"colod/deploy/lab"
	"colod/internal/test/must"
	"colod/internal/test/need"
)

const (
	sickWait     = 15 * time.Second // that a write may wait for a part which an unprotected VM does not need
	hungWait     = 10 * time.Second // that a write may wait until the VM has left a hung disk
	sickRecovery = time.Minute      // after which the VM has half of its rate
	sickAtLeast  = 18 * time.Second // a sickness lasts, so that it outlasts sickWait
	sickWindow   = 6 * time.Second  // in which a rate is measured
	sickBulk     = 32 << 20         // bytes behind the load's places, which make a copy of the disks last
)

// sickLab is a protected VM on disks that can get sick, under a load.
type sickLab struct {
	*lab.Lab
	load               *rereader
	primary, secondary string   // when the present case began
	shift              int64    // of the last bulk write
	overlays           int64    // bytes that the last takeover had to write
	hasRested          bool     // a slow secondary was given up, and colod has tried it again by itself
	programs           []func() // each ends a program that makes a part sick
}

func upSickLab(t *testing.T) *sickLab {
	data := lab.Disk{Size: fmt.Sprint((sickSet+sickBulk)>>20, "M"), Kind: "replicated", Unformatted: true}
	l := up(t, "sick", lab.Options{Frail: true, Disk: "32M", MoreDisks: []lab.Disk{data}, Witness: "etcd", Members: 1})
	return &sickLab{Lab: l, load: newRereader(t, l)}
}

// TestDiskSickness judges a VM with a sick part against one without protection (invariant 18). It
// runs alone, because it compares rates. A failed case ends its lab.
func TestDiskSickness(t *testing.T) {
	needLab(t)
	for cases := chooseSickCases(t); len(cases) > 0; {
		left := len(cases)
		t.Run("boot", func(t *testing.T) {
			s := upSickLab(t)
			for ok := true; ok && len(cases) > 0; cases = cases[1:] {
				if ok = t.Run(cases[0].String(), func(t *testing.T) { s.playCase(t, cases[0]) }); !ok {
					t.Log(s.Logs(40))
				}
			}
		})
		if len(cases) == left {
			return // no lab
		}
	}
}

func (s *sickLab) typeCommand(t *testing.T, args ...string) string {
	t.Helper()
	out, errs, err := colod(t, append(args, "--socket", s.Socket(status(t, s.Lab).Speaker))...)
	if err != nil {
		t.Fatalf("colod %v: %v: %s%s", args, err, out, errs)
	}
	return out
}

// enterState returns what has to follow the beginning of the sickness, and its end.
func (s *sickLab) enterState(t *testing.T, state string) (whenSick, whenWell func()) {
	nothing := func() {}
	switch state {
	case "taking-over":
		s.load.stop() // a write that meets the sickness before the takeover ends the secondary, and the kill then the last copy
		s.overlays = s.measureOverlays(t)
		return func() { fault(t, s.Lab, lab.KillQEMU, s.primary); s.load.start() }, nothing
	case "maintenance":
		s.typeCommand(t, "maintenance", "on", "guest")
		return nothing, func() { s.typeCommand(t, "maintenance", "off", "guest") }
	case "backing-up":
		backup := exec.CommandContext(t.Context(), program, "backup", "guest", t.TempDir()+string(filepath.Separator), "--rate", "1M", "--socket", s.Socket(s.primary))
		must.OK(t, s.load.blocks.Write(t.Context(), sickSet, sickBulk, false))
		must.OK(t, backup.Start())
		awaitStatus(t, s.Lab, s.primary, "the backup", func(st *lab.Status) bool { return st.Backup != nil })
		return nothing, func() { _, _ = backup.Process.Kill(), backup.Wait() } // it may fail, but must not harm the VM
	case "protected":
		return nothing, nothing
	}
	fault(t, s.Lab, lab.KillHost, s.secondary)
	awaitAlone(t, s.Lab, s.primary)
	if state == "unprotected" {
		return nothing, nothing
	}
	isThere := func(st *lab.Status) bool { return st.Memory != nil && st.Memory.Copying != nil }
	if state == "copying-disks" {
		s.shift += 4096 // the data follow from their first place
		must.OK(t, s.load.blocks.Write(t.Context(), sickSet+s.shift, sickBulk-s.shift, false))
		isThere = func(st *lab.Status) bool {
			return st.Disks != nil && st.Disks.Copying != nil && !st.Disks.Copying.Comparing
		}
	}
	speedUp, err := s.SlowWire(t.Context(), "40mbit")
	must.OK(t, err)
	fault(t, s.Lab, lab.Heal, "")
	awaitStatus(t, s.Lab, s.primary, state, isThere)
	return func() { time.Sleep(2 * time.Second); speedUp() }, nothing // the load meets the sickness in that state
}

func (s *sickLab) makeSick(t *testing.T, c sickCase) {
	for _, host := range map[string][]string{"primary": {s.primary}, "secondary": {s.secondary}, "both": {s.secondary, s.primary}}[c.host] {
		s.sicken(t, c, host)
	}
}

// isNeeded reports whether an unprotected VM would need the sick part too. After a takeover it has
// the secondary's, whose state_dir holds a part of its disks at first.
func (c sickCase) isNeeded() bool {
	host := map[bool]string{false: "primary", true: "secondary"}[c.state == "taking-over"]
	return (c.part != lab.StateDisk || c.state == "taking-over") && (c.host == host || c.host == "both")
}

// isSlowing reports whether the sick part still works.
func (c sickCase) isSlowing() bool {
	return c.sickness == "slow" || c.sickness == copying || c.sickness == stuttering
}

// mustMove reports whether the VM has to leave its host. Nothing shows that another disk is faster.
func (c sickCase) mustMove() bool {
	isSlowDisk := c.part != "processor" && c.isSlowing()
	return c.host == "primary" && c.isNeeded() && !isSlowDisk && c.witness == "on" && (c.state == "protected" || c.state == "backing-up")
}

// isHungUnderProtection reports whether the images of a protected VM stop responding.
func (c sickCase) isHungUnderProtection() bool {
	return c.part == lab.ImagesDisk && c.sickness == "hung" && c.state == "protected"
}

// mustStay reports whether a move could only be a guess.
func (c sickCase) mustStay() bool {
	isSharedStall := c.isHungUnderProtection() && c.host == "both"
	return c.state != "taking-over" && (c.witness == "off" || c.part != "processor" && c.isSlowing() || isSharedStall)
}

// needsWitness reports whether no safe step is left without the witness. A takeover is none. And a
// secondary that cannot change its state_dir can neither follow nor waive: its note would let it
// start the VM from outdated disks (docs/dev/arbitration.md).
func (c sickCase) needsWitness() bool {
	cannotWaive := c.part == lab.StateDisk && c.host != "primary" && (c.sickness == "hung" || c.sickness == "failing")
	return c.witness == "off" && (c.state == "taking-over" || cannotWaive && c.state != "unprotected")
}

// sickWords are those by which a status names a part of a host.
var sickWords = map[string]string{
	lab.ImagesDisk: `disks? of (host )?%[1]s\b|\b%[1]s [^"]*(image|disk)`,
	lab.StateDisk:  `disks? of (host )?%[1]s\b|\b%[1]s [^"]*(state_dir|overlays|ledger)`,
	"processor":    `\b%[1]s [^"]*process`,
}

// findBlamed returns the secondary's host if its sickness alone has ended the protection.
func (s *sickLab) findBlamed(c sickCase, st *lab.Status) string {
	lacksWitness := c.witness == "off" && strings.Contains(st.Reason, "the ownership record cannot be written") // at the end of a copy
	if c.host == "secondary" && !lacksWitness && st.State == "solo" && c.state != "taking-over" && c.state != "unprotected" {
		return s.secondary
	}
	return ""
}

// measureUnprotected returns the service of a VM that runs alone with the sickness.
func (s *sickLab) measureUnprotected(t *testing.T, c sickCase) (alone served) {
	if !c.isSlowing() {
		return served{} // its first write waits until the part is well
	}
	c.host = "primary"
	s.enterState(t, "unprotected")
	s.makeSick(t, c)
	alone = s.load.measureFor(t, 2*sickWindow)
	s.healHosts(t)
	must.OK(t, s.AwaitState(t.Context(), "protected"))
	s.load.measureFor(t, sickWindow) // an emulator translates the load's code first, as that of the measured VM had done
	return alone
}

func (s *sickLab) playCase(t *testing.T, c sickCase) {
	s.primary = status(t, s.Lab).Speaker
	s.secondary = other(s.primary)
	wasBlamed := s.isPrimaryBlamed(t) // the alert outlasts a case
	s.load.start()
	former := s.load.measureFor(t, sickWindow).rate
	peer := served{rate: former}
	if c.needsWitness() {
		peer.rate = 0
	} else if c.isNeeded() {
		peer = s.measureUnprotected(t, c)
		peer.rate = min(former, peer.rate)
	}
	whenSick, whenWell := s.enterState(t, c.state)
	if c.witness == "off" {
		fault(t, s.Lab, lab.StopWitness, "")
	}
	s.makeSick(t, c)
	mostWait := s.limitWait(t, c, peer)
	began := time.Now()
	whenSick()
	var late served
	isWorse := func() bool { return late.rate < peer.rate/2 || c.mustMove() && status(t, s.Lab).Speaker == s.primary }
	for time.Since(began) < sickAtLeast || isWorse() && time.Since(began) < max(sickRecovery, mostWait+2*sickWindow)+sickWindow {
		late = s.load.measureFor(t, sickWindow)
	}
	all, st := s.load.measure(t, began), status(t, s.Lab)
	t.Logf("%.1f writes a second before, %.1f to compare with, %.1f after %.0f s; longest wait %.1f s of %.1f; %s on %s: %s",
		former, peer.rate, late.rate, time.Since(began).Seconds(), all.longest.Seconds(), mostWait.Seconds(), st.State, st.Speaker, st.Reason)
	if isWorse() || peer.rate > 0 && all.longest > mostWait {
		t.Error("the VM is worse off than without protection")
	}
	if c.isHungUnderProtection() && c.mustMove() && all.longest > hungWait {
		t.Error("the VM has left the hung disk too late")
	}
	if c.mustStay() && st.Speaker != s.primary {
		t.Error("the VM has moved to a host that was not seen to do better")
	}
	if host := s.findBlamed(c, st); host != "" && !regexp.MustCompile(fmt.Sprintf(sickWords[c.part], host)).MatchString(s.typeCommand(t, "status", "--json")) {
		t.Error("the status does not name the host and the part")
	}
	if c.host == "secondary" && c.state != "taking-over" && !wasBlamed && s.isPrimaryBlamed(t) {
		t.Error("the status blames the primary's host")
	}

	s.repairAndAwaitWrite(t, c)
	whenWell()
	healed := time.Now()
	if strings.Contains(st.Reason, "it is tried again after") {
		if s.hasRested { // each further rest is twice as long
			_, _, _ = colod(t, "protect", "guest", "--socket", s.Socket(st.Speaker)) // the wait below judges the outcome
		}
		s.hasRested = true
	}
	ctx, cancel := context.WithTimeout(t.Context(), 150*time.Second)
	defer cancel()
	must.OK(t, s.AwaitState(ctx, "protected"))
	t.Logf("protected %.0f s after the repair", time.Since(healed).Seconds())
	s.load.stop()
	s.dropCaches(t)
	s.load.checkAll(t)
	wantEqualImages(t, s.Lab)
}

func (s *sickLab) isPrimaryBlamed(t *testing.T) bool {
	out, _, _ := colod(t, "status", "--socket", s.Socket(s.primary)) // its exit code tells of the VM's state
	return strings.Contains(out, "QEMU on "+s.primary+" hung") || strings.Contains(out, "QEMU on host "+s.primary+" hung")
}

// limitWait returns how long a write may wait, if an unprotected VM gives that service.
func (s *sickLab) limitWait(t *testing.T, c sickCase, unprotected served) time.Duration {
	switch {
	case c.state == "taking-over" && c.part == lab.StateDisk && c.host != "primary" && c.isSlowing():
		return max(sickWait, s.estimateTakeover(t))
	case c.witness == "off":
		return unprotected.longest + sickWait
	}
	return sickWait
}

// measureOverlays returns the space that the secondary's overlays take.
func (s *sickLab) measureOverlays(t *testing.T) (bytes int64) {
	files, _ := filepath.Glob(filepath.Join(s.Socket(s.secondary), "../..", lab.StateDisk+"-fs/state/disks/guest/*.qcow2"))
	if len(files) == 0 {
		t.Fatal("the secondary has no overlays")
	}
	for _, file := range files {
		var st unix.Stat_t
		must.OK(t, unix.Stat(file, &st))
		bytes += st.Blocks * 512
	}
	return bytes
}

// estimateTakeover is the formula at takeoverRequests in package doctor, for two disks and
// scattered writes.
func (s *sickLab) estimateTakeover(t *testing.T) time.Duration {
	const disks, place = 2, 64 << 10
	return time.Duration(20+20*disks+s.overlays/place) * s.timeRequest(t)
}

// timeRequest returns the mean time of a synced write in the secondary's state_dir. Beside a copy,
// some writes take 20 ms and others 2 s, so a median would be either of the two by chance.
func (s *sickLab) timeRequest(t *testing.T) time.Duration {
	file, err := os.Create(filepath.Join(s.Socket(s.secondary), "../..", lab.StateDisk+"-fs", "probe"))
	must.OK(t, err)
	defer os.Remove(file.Name())
	defer file.Close()
	times := make([]time.Duration, 5)
	var sum time.Duration
	for i := range times {
		began := time.Now()
		_, err := file.WriteAt(make([]byte, 4096), 0)
		must.OK(t, errors.Join(err, unix.Fdatasync(int(file.Fd()))))
		times[i] = time.Since(began)
		sum += times[i]
	}
	t.Logf("synced writes in the secondary's state_dir take %v; its overlays have %d KiB", times, s.overlays>>10)
	return sum / time.Duration(len(times))
}

// repairAndAwaitWrite repairs the sick parts, and returns when the VM writes again. It must do so
// before the witness is back.
func (s *sickLab) repairAndAwaitWrite(t *testing.T, c sickCase) {
	s.healHosts(t)
	healed := time.Now()
	hasWritten := func() bool { return s.load.measure(t, healed).writes > 0 }
	mayNeedBoot := c.sickness == "failing" && c.isNeeded()
	for c.witness == "off" && c.state != "taking-over" && !mayNeedBoot && !hasWritten() {
		if time.Sleep(100 * time.Millisecond); time.Since(healed) > sickWait {
			t.Fatalf("both hosts are well, and the VM waits for the witness: %s", status(t, s.Lab).Reason)
		}
	}
	fault(t, s.Lab, lab.Heal, "")
	if mayNeedBoot && s.load.measureFor(t, 2*sickWindow).writes == 0 {
		s.followAdvice(t)
	}
	must.Come(t, "a write after the repair", hasWritten)
}

// dropCaches has the checks read the media. The kernel keeps a page whose write has failed.
func (s *sickLab) dropCaches(t *testing.T) {
	images, _ := filepath.Glob(filepath.Join(s.Socket("a"), "../../..", "*", lab.ImagesDisk+"-fs", "*.*"))
	if len(images) < 4 {
		t.Fatalf("the images are %q", images)
	}
	for _, image := range images {
		must.OK(t, exec.Command("dd", "if="+image, "iflag=nocache", "count=0").Run())
	}
}

// followAdvice boots a VM whose QEMU refuses to flush, as the status has to say.
func (s *sickLab) followAdvice(t *testing.T) {
	st := status(t, s.Lab)
	if !strings.Contains(st.Reason, "colod shutdown guest --now") {
		t.Fatalf("the VM does not write, and the status only says: %s", st.Reason)
	}
	if out, _, err := colod(t, "resume", "guest", "--socket", s.Socket(st.Speaker)); err == nil {
		t.Errorf("resume succeeds: %s", out)
	}
	s.load.stop()
	s.typeCommand(t, "shutdown", "guest", "--now")
	if out, errs, err := colod(t, "start", "guest", "--socket", s.Socket(st.Speaker)); err != nil {
		t.Fatalf("start: %v: %s%s", err, out, errs)
	}
	must.OK(t, s.AwaitVM(t.Context()))
	s.load.start()
}

// TestDiskSpinning: a secondary whose disk takes 10 ms for a request keeps protecting under bulk
// writes.
func TestDiskSpinning(t *testing.T) {
	needLab(t)
	s := upSickLab(t)
	before := status(t, s.Lab)
	_, err := s.Break(t.Context(), lab.Fault{Kind: lab.SlowDisk, Host: other(before.Speaker), Delay: spinningDelay})
	must.OK(t, err)
	span, rounds := need.Amount(time.Minute, 5*time.Minute), 0
	for began := time.Now(); time.Since(began) < span; rounds++ {
		must.OK(t, s.load.blocks.Write(t.Context(), int64(rounds%8)*sickBulk, sickBulk, rounds%2 == 0))
	}
	t.Logf("%d MiB in %v", rounds*sickBulk>>20, span)
	if now := status(t, s.Lab); now.Generation != before.Generation {
		t.Errorf("the protection has ended meanwhile: %s\n%s", now.Reason, s.Logs(40))
	}
}
