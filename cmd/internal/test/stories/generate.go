package stories

import (
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
)

// This file generates random stories (doc.go) from phrases, which are short patterns of steps. A
// marker is a text that the story's VM saves on its disks, and must not lose. A note is a file in a
// host's state_dir.

// Story is steps, separated by semicolons, and what must hold after them.
type Story struct {
	Steps  string
	Expect Expectation
	Themes []string // of a generated story
}

// Expectation is what a story must end with, besides that no marker is lost.
type Expectation string

const (
	// Current means that a VM which runs has all markers itself.
	Current Expectation = "current"
	// Ordinary means that too, and that the VM is protected, nobody is asked and nothing is kept.
	// Only a power cut in the middle of a change of roles may leave a kept image, or a VM that a
	// person resumes.
	Ordinary Expectation = "ordinary"
)

// In a phrase, X is either host, Y the other one, Z again either, and ? a note.
// Of words with "|" one is chosen. A step that ends with "!" is not waited for, so the next one
// interrupts what colod does about it.
var ordinaryPhrases = []string{
	"cut|halt X", "cut|halt X; write; on X", "cut|halt X; write; on X!; cut Z", "cut X!; on X", "on X", "heal",
	"cut|halt X; write; cut|halt Y; on Z", "cut all; heal", "migrate X", "migrate X!; cut Z",
	"shutdown X; start Z", "shutdown X; heal; start Z", "start X", "reboot X",
}

// themes are the phrases besides the ordinary ones. A story has only a few themes, so that their
// phrases meet often, and a failure names its kind.
var themes = map[string][]string{
	"witness": {
		"cut w", "on w", "cut w; cut X; shutdown|halt Y", "cut w; cut X; shutdown Y; heal; start X|X|Y",
		"backup w", "restore w", "cut X; write; cut Y; restore w; on X; start X",
	},
	"restore": {
		"backup X", "restore X tar|cp|fs all; on X", "restore X tar|cp images|notes; on X",
		"shutdown Z; restore X tar|cp|fs all; on X; start X|X|Y", "shutdown Z; restore X tar|cp images|notes; on X; start X|X|Y",
		"cut Y; write; restore X tar|cp|fs all; on Z; start Z", "cut all; restore X tar|cp|fs all; on Z",
	},
	"notes": {
		"damage X ? HOW", "cut X; damage X ?|?|* HOW; on X", "cut Y; write; cut X; damage X ?|?|* HOW; on X",
		"cut Y; write; cut X; damage Y ?|?|* HOW; on Y; start Y", "cut Y; write; shutdown X; cut X; damage Z ?|?|* HOW; heal; start Z",
	},
	"disks": {
		"add X; reboot Z", "remove X; reboot Z", "shutdown X; give-back; start Z", "resize X",
		"cut Y; write; remove X; shutdown X; on Y; start X; shutdown Z; give-back; start Y|Y|X",
	},
	"rot": {
		"rot", "rot; shutdown X; start Z", "rot; cut|halt X", "verify X", "repair X",
		"rot primary; shutdown X; start Z", "rot primary; cut|halt X; on X", "rot primary; repair X", "rot; repair X",
		"rot primary; repair X!; cut Z",
	},
	"removal": {
		"replace X", "cut|halt X; write; replace X", "shutdown Z; replace X", "shutdown Z; cut X; replace X",
		"cut Y; write; cut X; on Y; replace X", "cut Y; write; shutdown X; on Y; replace Z",
		"rot; cut X; replace X", "rot primary; cut X; replace X", "rot primary; repair Z; cut X; replace X",
		"rot primary; shutdown Z; replace X", "snapshot Z; write; rollback Z; cut X; replace X",
		"snapshot Z; write; rollback Z!; cut X; replace X", "migrate Z!; cut X; replace X",
	},
	"paths":     {"move|edit X; start Z", "edit X; force-start X", "mount-late X; reboot Z"},
	onDevices:   {"set-back|edit X; start Z", "foreign X", "rot primary; cut|halt X; on X", "cut Y; write; reboot X; on Y"},
	"snapshots": {"snapshot X", "rollback X", "recover X", "rollback|recover X!; cut Z", "cut Y; write; shutdown X; on Y; rollback|recover Z"},
	"decisions": {"choose X Z", "delete X; create Z", "cut Y; write; delete X; on Y; create Z"},
}

var themeNames = []string{"witness", "restore", "notes", "disks", "rot", "snapshots", "decisions", "paths", "removal"}

// onDevices is the first step of a story whose first disk is a block device, and its only theme.
const onDevices = "devices"

// Damages are what can happen to a note.
var Damages = []string{"missing", "empty", "cut-off", "unreadable", "old"}

// stepsVariable is the environment variable with the only story to play, and expectVariable has its
// expectation.
const stepsVariable, expectVariable = "COLOD_STORY", "COLOD_EXPECT"

// Choose returns the stories to play by their names: the one in the environment, or else count
// stories of a seed, each with at most so many phrases.
func Choose(seed uint64, count, phrases int) map[string]Story {
	if steps := os.Getenv(stepsVariable); steps != "" {
		return map[string]Story{"given": {Steps: steps, Expect: Expectation(os.Getenv(expectVariable))}}
	}
	all := map[string]Story{}
	for n := range count {
		s := generate(seed, n, 1+n%phrases)
		all[fmt.Sprintf("%04d,%s%s", n, s.Expect, strings.Join(s.Themes, ","))] = s
	}
	return all
}

// FormatCommand returns the command with which a test plays the story again.
func (s Story) FormatCommand(test string) string {
	return fmt.Sprintf("%s='%s' %s=%s go test -v -run %s", stepsVariable, s.Steps, expectVariable, s.Expect, test)
}

// generate makes story n of a seed. Every fifth story is ordinary, and every tenth is on devices.
func generate(seed uint64, n, phrases int) Story {
	r := rand.New(rand.NewPCG(seed, uint64(n)))
	var s Story
	var special []string
	steps := []string{"write"}
	if n%5 == 0 {
		s.Expect = Ordinary
	} else if n%10 == 9 {
		s.Themes, special, steps = []string{onDevices}, themes[onDevices], []string{onDevices, "write; backup a; backup b"}
	} else {
		for _, i := range r.Perm(len(themeNames))[:1+r.IntN(phrases)] {
			s.Themes, special = append(s.Themes, themeNames[i]), append(special, themes[themeNames[i]]...)
		}
		slices.Sort(s.Themes)
		steps = append(steps, "backup a; backup b; backup w")
	}
	if slices.Contains(s.Themes, "restore") && r.IntN(2) == 0 {
		steps = append(steps, "reboot a") // the backups are of an earlier run
	}
	if slices.Contains(s.Themes, "snapshots") {
		steps = append(steps, "snapshot a")
	}
	if slices.Contains(s.Themes, "disks") || slices.Contains(s.Themes, "notes") && r.IntN(2) == 0 || r.IntN(8) == 0 {
		steps = append(steps, "add a; reboot a")
	}
	steps = append(steps, "write")
	for range phrases {
		from := special
		if from == nil || r.IntN(4) == 0 {
			from = ordinaryPhrases
		}
		steps = append(steps, fillPhrase(r, pick(r, from)), "write")
		if r.IntN(2) == 0 { // or most stories would go on with everything off
			steps = append(steps, "heal; write")
		}
	}
	s.Steps = strings.Join(steps, "; ")
	return s
}

func pick(r *rand.Rand, from []string) string { return from[r.IntN(len(from))] }

func fillPhrase(r *rand.Rand, phrase string) string {
	x := pick(r, Hosts)
	words := strings.Fields(strings.ReplaceAll(phrase, ";", " ;"))
	for i, word := range words {
		word = strings.NewReplacer("X", x, "Y", other(x), "Z", pick(r, Hosts), "HOW", pick(r, Damages), "?", fmt.Sprint("#", r.IntN(1000))).Replace(word)
		words[i] = pick(r, strings.Split(word, "|"))
	}
	return strings.ReplaceAll(strings.Join(words, " "), " ;", ";")
}
