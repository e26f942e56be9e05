package stories

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"testing"
	"time"
)

// This file plays a story, which is a line of steps such as "write; cut b; on b". doc.go describes
// the steps. The story runs on a Site (site.go) of two hosts and a witness, and oracle.go judges
// whether the VM has lost data.

const (
	// patience bounds a wait for a condition. It is longer than colod's longest pause between two
	// attempts.
	patience = 2 * time.Minute
	// quietTime is how long nothing has to change before the next step, if the state may be a
	// passing one. It only decides which story is played: no verdict depends on it.
	quietTime = 2500 * time.Millisecond
)

// player plays one story.
type player struct {
	t       *testing.T
	site    Site
	steps   string
	expect  Expectation
	began   time.Time
	trace   []string
	off     map[string]bool
	seen    map[string]status
	backups map[string]tree
	hurried bool     // colod may still be busy with an earlier step
	midway  []string // machines that have lost power in a change of roles, since the VM was last protected
	ledger
	commands
}

// Play plays a story, heals the site and judges its images. It returns a word for how the story has
// ended.
func Play(t *testing.T, site Site, s Story) string {
	p := newPlayer(t, site)
	p.steps, p.expect = s.Steps, s.Expect
	p.playSteps(s.Steps)
	end := p.finish()
	if p.judge(end); end != endProtected {
		t.Logf("a is %s: %s\nb is %s: %s", p.seen["a"].State, p.seen["a"].Reason, p.seen["b"].State, p.seen["b"].Reason)
	}
	return end
}

func newPlayer(t *testing.T, site Site) *player {
	p := &player{t: t, site: site, began: time.Now(), off: map[string]bool{}, seen: map[string]status{}, backups: map[string]tree{}}
	p.ledger = ledger{owed: map[string]bool{}, disks: map[string]bool{}, touched: map[string]bool{}}
	t.Cleanup(func() {
		p.running.Wait()
		if t.Failed() || os.Getenv(stepsVariable) != "" {
			t.Logf("what happened:\n%s", strings.Join(p.trace, "\n"))
		}
	})
	return p
}

func (p *player) playSteps(steps string) {
	p.await("a", "protected")
	for step := range strings.SplitSeq(steps, ";") {
		step, hasty := strings.CutSuffix(strings.TrimSpace(step), "!")
		p.note("%s", step)
		changes := p.playStep(strings.Fields(step), hasty)
		if hasty {
			time.Sleep(rand.N(800 * time.Millisecond))
			p.look()
			p.hurried = true
		} else if changes {
			p.hurried = !p.settle(20 * time.Second)
		}
	}
}

func (p *player) note(format string, args ...any) {
	p.trace = append(p.trace, fmt.Sprintf("%5.1f s  ", time.Since(p.began).Seconds())+fmt.Sprintf(format, args...))
}

// playStep reports whether colod may react to the step.
func (p *player) playStep(w []string, hasty bool) bool {
	switch w[0] {
	case "write":
		p.write()
	case "await":
		p.await(w[1], w[2])
	case "backup":
		p.backUp(w[1])
	case "damage":
		p.damage(w[1], w[2], w[3])
	case "rot":
		p.rot(len(w) > 1)
	case onDevices: // the site was made so
	case "move", "edit", "set-back", "foreign", "mount-late":
		return p.changePath(w[0], w[1])
	case "restore":
		return p.restore(w[1], w[2:])
	case "replace":
		return p.replace(w[1])
	case "give-back":
		return p.giveBack()
	case "on":
		return p.switchOn(w[1])
	case "heal":
		return p.switchOn(Witness, "a", "b")
	case "cut":
		return p.cutPower(w[1])
	case "halt":
		if p.seen[w[1]].Role == "speaker" {
			defer p.expectLastWords()()
		}
		return p.switchOff(w[1], p.site.ShutDown)
	default:
		return p.typeCommand(w, hasty)
	}
	return false
}

func (p *player) switchOn(machines ...string) (changed bool) {
	for _, m := range machines {
		if p.off[m] {
			p.site.SwitchOn(m)
			p.off[m], changed = false, true
		}
	}
	return changed
}

func (p *player) switchOff(machine string, how func(string)) bool {
	if p.off[machine] {
		return false
	}
	how(machine)
	p.off[machine], p.seen[machine] = true, status{}
	return true
}

// cutPower takes a machine or "all", and notes whether that may have come in the middle of a change
// of roles.
func (p *player) cutPower(machine string) (changed bool) {
	// colod notes a write within 200 ms. An earlier cut leaves no note by which the other host
	// could be found to be set back.
	if strings.Contains(p.steps, " fs ") {
		time.Sleep(600 * time.Millisecond)
	}
	if p.expect == Ordinary && !p.hurried || strings.Contains(p.steps, " fs ") {
		p.look()
	}
	machines, began := []string{machine}, time.Now()
	isMidway := p.hurried || !slices.Contains([]string{"protected", "solo", "stopped", "standby", "idle", ""}, p.seen[machine].State)
	if machine == "all" { // the primary first, because it would notice the other's loss at once
		primary, _ := p.findPrimary()
		machines = []string{cmp.Or(primary, "a"), other(cmp.Or(primary, "a")), Witness}
	}
	for _, m := range machines {
		changed = p.switchOff(m, p.site.CutPower) || changed
	}
	if changed && isMidway {
		p.midway = append(p.midway, machines...)
	}
	p.wasCutMidway = p.wasCutMidway || changed && (isMidway || machine == "all" && time.Since(began) > time.Second)
	return changed
}

// poll looks at the hosts until a condition holds, and reports whether it came in time.
func (p *player) poll(limit time.Duration, holds func() bool) bool {
	for began := time.Now(); time.Since(began) < limit; time.Sleep(min(150*time.Millisecond+time.Since(began)/4, time.Second)) {
		if p.look(); holds() {
			return true
		}
	}
	return false
}

// await fails the story unless a host reaches a state, "parted" or "damaged".
func (p *player) await(host, what string) {
	if !p.poll(patience, func() bool {
		st := p.seen[host]
		return st.State == what && (what != "protected" || p.isProtected()) || what == "parted" && st.Disks.Parted != "" || what == "damaged" && st.Disks.Damaged != ""
	}) {
		p.t.Fatalf("the story cannot go on, because host %s is not %s: %+v", host, what, p.seen)
	}
}

// settle waits until colod has done what it does by itself, and reports whether that was in time.
func (p *player) settle(limit time.Duration) bool {
	var last []string
	var since time.Time
	settled := p.poll(limit, func() bool {
		var states []string
		for _, host := range Hosts {
			if !p.off[host] {
				states = append(states, p.seen[host].State)
			}
		}
		if !slices.Equal(states, last) {
			last, since = states, time.Now()
		}
		switch text := strings.Join(states, " "); {
		case slices.Contains([]string{"", "protected protected", "solo", "stopped", "stopped stopped"}, text), text == "claiming" && p.off[Witness], p.hasRefused():
			return true
		case p.awaitsDiskChoice():
		case strings.Contains(text, "syncing"), strings.Contains(text, "protected"):
			return false
		}
		return time.Since(since) > quietTime
	})
	if p.isProtected() {
		p.midway = nil
	}
	p.note("        a is %s, b is %s", p.seen["a"].State, p.seen["b"].State)
	return settled
}

// How a story can end.
const (
	endProtected = "protected"
	endParted    = "parted"      // the status asks a person to choose
	endRefused   = "not started" // and each host says why
	endAlone     = "unprotected" // colod protect is refused
	endNoDaemon  = "colod does not start"
	endBusy      = "still busy"
)

// finish switches everything on, and does what an operator would do to get a protected VM.
func (p *player) finish() string {
	p.note("the end")
	p.running.Wait()
	p.switchOn(Witness, "a", "b")
	refusals := 0
	for began, turn := time.Now(), len(p.trace); time.Since(began) < patience; turn++ {
		if !p.settle(patience - time.Since(began)) {
			break
		}
		primary, _ := p.findPrimary()
		host, command, end := Hosts[turn%2], "start", endRefused
		switch {
		case p.isProtected():
			return endProtected
		case p.isParted():
			return endParted
		case p.hasRefused():
			return endAlone
		case p.awaitsDiskChoice() && strings.Contains(p.seen[host].Reason, "failover "+p.site.VM()+" --force on host "+host):
			command = "force-failover"
		case p.awaitsDiskChoice():
			command = "force-start"
		case primary != "" && p.expect == Ordinary: // it needs no help
			time.Sleep(time.Second)
			continue
		case primary != "":
			host, command, end = primary, "protect", endAlone
		case p.expect == Ordinary && slices.Contains(p.midway, other(host)) && strings.Contains(p.seen[host].Reason, "should have taken over, but has lost its copy"):
			command = "force-failover" // colod cannot decide this: see "A switchover" in docs/dev/arbitration.md
		case p.seen[host].Ended == "deleted":
			command = "create"
		}
		if p.seen["a"].State == "" || p.seen["b"].State == "" {
			end = endNoDaemon
		}
		p.note("%s %s", command, host)
		if isRefusal(p.run(command, host, "")) {
			refusals++
		}
		if p.look(); refusals >= 2 && p.expect != Ordinary && !p.isProtected() && p.settle(quietTime*2) {
			if now, _ := p.findPrimary(); now == primary && !p.isProtected() && !p.isParted() {
				return end
			}
		}
	}
	return endBusy
}
