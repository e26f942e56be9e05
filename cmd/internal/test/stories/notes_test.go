package stories

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"

	"colod/internal/test/need"
)

// lastWeek is the time of the old notes.
const lastWeek = "write; backup a; backup b; backup w; "

// situations are those in which the images differ. In each, host a has data that b lacks.
var situations = map[string]string{
	"secondary-was-off":         lastWeek + "cut b; await a solo; write",
	"after-takeover":            "migrate a; await b protected; " + lastWeek + "cut b; await a solo; write",
	"shut-down-alone":           lastWeek + "cut b; await a solo; write; shutdown a; await a stopped",
	"shut-down-without-witness": lastWeek + "cut w; cut b; await a claiming; shutdown a; await a stopped",
	"interrupted-copy":          lastWeek + "cut b; await a solo; write; on b!; cut b; await a solo; write",
	"damage-found":              lastWeek + "write; rot; await a damaged",
	"parted": "migrate a; await b protected; " + lastWeek + "cut b; await a solo; write; cut a; restore w; on b; start b; await b solo; write; " +
		"shutdown b; start b; await b solo; on a; await a parted",
	"removed-disk": "add a; reboot a; await a protected; " + lastWeek + "cut b; await a solo; write; remove a; shutdown a; on b; start a; " +
		"await a protected; migrate a; await b protected; shutdown b; await a stopped",
}

// returns are the orders in which the hosts come back. The start is typed where it does most harm.
var returns = []string{"on w; on b; start b; write; on a", "on w; on a; write; on b; start b"}

// TestNotes damages each note of each machine in each way, in each situation, while both hosts are
// off.
//
// It plays a sample of COLOD_STORIES cases, and all of them in a long run. COLOD_NOTES is a pattern
// for the cases. COLOD_NOTES_AT_ONCE=2 adds a second note, to find the combinations that cost data.
func TestNotes(t *testing.T) {
	needHosts(t)
	t.Parallel()
	r, pattern := rand.New(rand.NewPCG(seed, 0)), regexp.MustCompile(os.Getenv("COLOD_NOTES"))
	count, names := readNumber("COLOD_STORIES", need.Amount(2, 1<<30)), slices.Sorted(maps.Keys(situations))
	if count < len(names) { // finding the notes costs a story for each situation
		names = []string{pick(r, names)}
	}
	all, notes := map[string]Story{}, findNotes(t, names)
	for _, situation := range names {
		var damages []string
		for _, note := range notes[situation] {
			for _, how := range Damages {
				if pattern.MatchString(situation + " " + note + " " + how) {
					damages = append(damages, note+" "+how)
				}
			}
		}
		for _, damage := range combine(damages, readNumber("COLOD_NOTES_AT_ONCE", 1)) {
			for i, back := range returns {
				name := strings.NewReplacer("/", ":", "; damage ", "+").Replace(fmt.Sprint(situation, ",", damage, ",", i))
				all[name] = Story{Steps: situations[situation] + "; cut all; damage " + damage + "; give-back; " + back, Themes: []string{situation}}
			}
		}
	}
	cases := slices.Sorted(maps.Keys(all))
	for _, i := range r.Perm(len(cases))[min(count, len(cases)):] {
		delete(all, cases[i])
	}
	t.Logf("%d of %d cases", len(all), len(cases))
	playAll(t, all)
}

// combine returns the damages, or with n = 2 all pairs of them.
func combine(damages []string, n int) (pairs []string) {
	if n == 1 {
		return damages
	}
	for i, first := range damages {
		for _, second := range damages[i+1:] {
			if !strings.HasPrefix(second, first[:strings.LastIndex(first, " ")+1]) { // of the same note
				pairs = append(pairs, first+"; damage "+second)
			}
		}
	}
	return pairs
}

// findNotes plays each situation, and returns the files that the machines then have, or had last
// week.
func findNotes(t *testing.T, names []string) map[string][]string {
	var mu sync.Mutex
	var playing sync.WaitGroup
	notes := map[string][]string{}
	for _, name := range names {
		playing.Go(func() {
			t.Run("notes,"+name, func(t *testing.T) {
				p := newPlayer(t, newStandInSite(t))
				p.playSteps(situations[name])
				mu.Lock()
				defer mu.Unlock()
				for _, machine := range []string{"a", "b", Witness} {
					for _, note := range p.listNotes(machine) {
						notes[name] = append(notes[name], machine+" "+note)
					}
				}
			})
		})
	}
	playing.Wait()
	return notes
}
