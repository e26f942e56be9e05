package stories

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"colod/internal/test/must"
	"colod/internal/test/need"
)

// TestStories plays COLOD_STORIES seeded stories, or the one in COLOD_STORY.
func TestStories(t *testing.T) {
	t.Parallel()
	playAll(t, Choose(seed, readNumber("COLOD_STORIES", need.Amount(3, 2000)), 3))
}

// TestKnownLosses plays the stories that are known to put data at risk.
func TestKnownLosses(t *testing.T) {
	t.Parallel()
	playAll(t, map[string]Story{
		"restored-by-tar": {Expect: Current, Steps: "write; backup a; reboot a; await a protected; write; shutdown a; restore a tar all; on a; await a stopped; start a"},
		"disk-given-back": {Steps: situations["removed-disk"] + "; give-back; heal; start b"},
		"last-words":      {Expect: Current, Steps: situations["shut-down-without-witness"] + "; heal; start b"},
		"history-emptied": {Steps: situations["parted"] + "; cut a; damage a pairs/g/history empty; on a"},
		"id-unreadable":   {Steps: "write; cut w; cut b; await a claiming; shutdown a; cut all; damage b installation.id unreadable; on w; on b; start b; write; on a"},
		"site-emptied":    {Steps: "add a; reboot a; await a protected; write; cut b; await a solo; cut a; damage a site empty; on a; write"},
		"wrong-repair":    {Steps: "write; rot primary; repair a; write; migrate a; await a protected"},
		"removed-newest":  {Steps: "write; backup w; cut b; write; cut a; restore w; on b; start b; write; write; cut b; on a; replace b; write"},
		"removed-twice":   {Steps: "write; snapshot a; write; rollback a; cut b; replace b; cut a; replace a"},
		"removed-host":    {Steps: "write; rot primary; cut b; replace b; on b; repair a; await a protected; write; cut b; replace b"},
		"damaged-start":   {Expect: Current, Steps: situations["damage-found"] + "; shutdown a; await b stopped; start b"},
	})
}

// TestOrdinaryLosses: after each usual kind of loss the VM is protected again, nobody is asked and
// nothing is kept.
func TestOrdinaryLosses(t *testing.T) {
	t.Parallel()
	playAll(t, map[string]Story{
		"one-host":   {Expect: Ordinary, Steps: "write; cut a; await b solo; write; on a; await a protected; migrate a; await a protected; write; cut b; await a solo; write; on b; await b protected; halt a; write"},
		"both-hosts": {Expect: Ordinary, Steps: "write; cut all; heal; await a protected; write; cut a; await b solo; write; cut b; heal; write; shutdown b; halt a; halt b; heal; start a; write"},
	})
}

// TestProofByContent: what differs without a record stays, and what is equal needs no person and no
// room.
func TestProofByContent(t *testing.T) {
	t.Parallel()
	playAll(t, map[string]Story{
		"device-set-back":  {Steps: "devices; write; backup a; write; set-back a; start a"},
		"foreign-device":   {Expect: Current, Steps: "devices; write; foreign b"},
		"device-power-cut": {Expect: Ordinary, Steps: "devices; write; cut all; heal; write"},
		"moved-file":       {Expect: Ordinary, Steps: "write; move b; start a"},
	})
}

// TestRepairEndsTheQuestion: the command that the status names works, whichever device has
// differed.
func TestRepairEndsTheQuestion(t *testing.T) {
	t.Parallel()
	for name, steps := range map[string]string{"set-back": "backup a; write; set-back a; start a", "taken-over": "write; rot primary; cut a; force-failover b; on a"} {
		t.Run(name, func(t *testing.T) {
			needHosts(t)
			p := newPlayer(t, newSiteWith(t, true))
			if p.playSteps(steps); !p.poll(patience, p.hasRefused) {
				t.Fatalf("nobody is asked: %+v", p.seen)
			}
			primary, _ := p.findPrimary()
			must.OK(t, p.client(primary).ForceRepairDisks(t.Context(), p.site.VM()))
			if !slices.Equal(readTree(storage(p.site, "a"))[firstImage].data, readTree(storage(p.site, "b"))[firstImage].data) {
				t.Error("the devices still differ")
			}
		})
	}
}

// TestFirstRepairSparesADevice: a block device cannot be kept, so a repair overwrites it only after
// the operator was shown that.
func TestFirstRepairSparesADevice(t *testing.T) {
	t.Parallel()
	needHosts(t)
	p := newPlayer(t, newSiteWith(t, true))
	p.playSteps("write; rot primary; await a damaged")
	err := p.client("a").RepairDisks(t.Context(), p.site.VM())
	if err == nil || !strings.Contains(err.Error(), "To overwrite it anyway") || p.locate("b")["MARKER001-0"] == nil {
		t.Fatalf("the first repair answers %v, and host b has %q", err, p.locate("b"))
	}
	if err := p.client("a").RepairDisks(t.Context(), p.site.VM()); err == nil || p.locate("b")["MARKER001-0"] == nil {
		t.Fatalf("a retry without consent answers %v, and host b has %q", err, p.locate("b"))
	}
	must.OK(t, p.client("a").ForceRepairDisks(t.Context(), p.site.VM()))
	if p.await("a", "protected"); p.seen["a"].Disks.Damaged != "" {
		t.Errorf("after the forced repair: %+v", p.seen["a"])
	}
}

// TestPowerCutInATakeover: the second host loses power when it has won the VM. Its image is still
// proven.
func TestPowerCutInATakeover(t *testing.T) {
	t.Parallel()
	needHosts(t)
	site := newStandInSite(t)
	p := newPlayer(t, site)
	p.playSteps("write; cut w; cut a; await b claiming")
	p.poll(20*time.Second, func() bool { return slices.Contains(p.listNotes("b"), "disks/g/lease.json") })
	site.ask("b", order{What: "doom"})
	p.switchOn(Witness)
	p.await("b", "")
	p.cutPower("b")
	p.switchOn("b")
	p.await("b", "solo")
	p.switchOn("a")
	if p.await("a", "protected"); len(p.locate("a")["MARKER001-0"]) != 1 {
		t.Errorf("an equal image is kept: %q", p.locate("a"))
	}
}

// TestLostTargetOfAMove plays the one loss after which a person must decide, with both decisions.
// A story that makes none resumes the VM at its end.
func TestLostTargetOfAMove(t *testing.T) {
	t.Parallel()
	for name, decision := range map[string]string{"resumed": "", "started": "; force-start b; await b protected"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			site := newStandInSite(t)
			newPlayer(t, site).await("b", "protected")
			site.ask("b", order{What: "doom"})
			Play(t, site, Story{Expect: Ordinary, Steps: "write; migrate a!; await a idle; cut b; on b" + decision})
		})
	}
}

// TestEditedImageIsNotPassedOver: an administrator repairs an image while the VM is off, and starts
// it on that host.
func TestEditedImageIsNotPassedOver(t *testing.T) {
	t.Parallel()
	site := newStandInSite(t)
	p := newPlayer(t, site)
	p.playSteps("write; shutdown a; await b stopped")
	edited := time.Now().Add(time.Minute)
	must.OK(t, os.Chtimes(filepath.Join(storage(site, "a"), firstImage), edited, edited))
	if err := p.run("start", "a", ""); err == nil || !strings.Contains(err.Error(), "colod start g --force") {
		t.Fatalf("start: %v", err)
	}
	must.OK(t, p.run("force-start", "a", ""))
	if p.await("a", "protected"); p.seen["a"].Role != "speaker" {
		t.Errorf("the VM does not run on the edited image: %+v", p.seen)
	}
}
