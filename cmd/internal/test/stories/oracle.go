package stories

import (
	"bytes"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"colod/qmp/disk"
)

// This file keeps track of the markers that the VM has confirmed, and judges whether a story has
// lost one. A marker is a text that the VM saves on a disk. It is owed once the VM has confirmed
// the write, and excused if the story or a person's decision has given it up.

// A marker is its prefix, its number and the number of its disk. No write replaces an earlier
// marker, so all of them are owed: after a start from an old image, the newest one alone would
// prove nothing.
const (
	markerPrefix = "MARKER"
	markerFormat = markerPrefix + "%03d-%d"
	markerLength = len(markerPrefix) + 5
)

// ledger is what colod owes.
type ledger struct {
	writes  int
	owed    map[string]bool // confirmed markers
	disks   map[string]bool // by file name: true if the VM must have it, false if it was removed
	touched map[string]bool // machines whose storage the story has changed

	wasCutMidway bool // a host has lost power while colod changed its role
}

// locate returns, for each marker, the files of these hosts that have it.
func (p *player) locate(hosts ...string) map[string][]string {
	places := map[string][]string{}
	for _, host := range hosts {
		dir := storage(p.site, host)
		for path, f := range readTree(dir) {
			for rest := f.data; ; rest = rest[markerLength:] {
				at := bytes.Index(rest, []byte(markerPrefix))
				if at < 0 || len(rest) < at+markerLength {
					break
				}
				rest = rest[at:]
				marker := string(rest[:markerLength])
				if path := filepath.Join(dir, path); !slices.Contains(places[marker], path) {
					places[marker] = append(places[marker], path)
				}
			}
		}
	}
	return places
}

// isOrdinary reports whether a file is at the path of a disk.
func isOrdinary(path string) bool {
	return filepath.Base(filepath.Dir(path)) == "fs" && (filepath.Base(path) == firstImage || strings.HasSuffix(path, ".qcow2"))
}

// write has the running VM save a marker on each disk.
func (p *player) write() {
	host, images := p.findPrimary()
	if host == "" || p.seen[host].State == "claiming" {
		return
	}
	p.checkDisks(host, images)
	p.writes++
	var markers []string
	for i := range images {
		markers = append(markers, fmt.Sprintf(markerFormat, p.writes, i))
	}
	if !p.site.Write(host, p.writes, markers) {
		return
	}
	p.note("        %s on %s", strings.Join(markers, " "), host)
	for i, marker := range markers {
		p.owed[marker] = true
		if _, known := p.disks[filepath.Base(images[i])]; !known {
			p.disks[filepath.Base(images[i])] = true
		}
	}
}

func (p *player) releaseDisk(name string) { p.disks[name] = false }

// checkDisks fails if the VM runs without a disk that it has written to. A host cannot know better
// if both its notes and the witness have forgotten the disk.
func (p *player) checkDisks(host string, images []string) {
	for name, needed := range p.disks {
		if !needed || slices.Contains(images, filepath.Join(storage(p.site, host), name)) {
			continue
		}
		if p.releaseDisk(name); !p.touched[host] || !p.touched[Witness] {
			p.t.Errorf("WITHOUT A DISK: the VM runs on host %s without %s", host, name)
		}
	}
}

// expectLastWords gives the VM a marker that it saves when it shuts down. The returned function
// makes that owed if the VM is off and has saved it, unless a secondary may have taken over without
// it.
func (p *player) expectLastWords() func() {
	host, _ := p.findPrimary()
	if host == "" {
		return func() {}
	}
	p.writes++
	marker := fmt.Sprintf(markerFormat, p.writes, 0)
	p.site.Cache(host, p.writes, marker)
	alone := p.off[other(host)] || p.seen[host].State == "solo"
	return func() {
		p.look()
		runsOn, _ := p.findPrimary()
		if places := p.locate(Hosts...)[marker]; runsOn == "" && (len(places) > 1 || alone && len(places) > 0) {
			p.owed[marker] = true
			p.note("        %s on %s, at its shutdown", marker, host)
		}
	}
}

func (p *player) excuse(markers []string, why string) {
	markers = slices.DeleteFunc(markers, func(m string) bool { return !p.owed[m] })
	for _, m := range markers {
		delete(p.owed, m)
	}
	if slices.Sort(markers); len(markers) > 0 {
		p.note("        no longer owed, because %s: %s", why, strings.Join(markers, " "))
	}
}

// listOnlyOn returns the markers that a host's disks have, and those of the other host lack.
func (p *player) listOnlyOn(host string) (markers []string) {
	others := p.locate(other(host))
	for marker, places := range p.locate(host) {
		if slices.ContainsFunc(places, isOrdinary) && !slices.ContainsFunc(others[marker], isOrdinary) {
			markers = append(markers, marker)
		}
	}
	return markers
}

// excuseOwnDamage is called before the story changes a machine's files. The returned function
// excuses the markers whose last copy that has destroyed.
func (p *player) excuseOwnDamage(machine string) func() {
	p.touched[machine] = true
	if machine == Witness {
		return func() {}
	}
	before := p.locate(machine)
	return func() {
		var gone []string
		after := p.locate(Hosts...)
		for marker, places := range before {
			if slices.ContainsFunc(places, isCopy) && !slices.ContainsFunc(after[marker], isCopy) {
				gone = append(gone, marker)
			}
		}
		p.excuse(gone, "the story has destroyed the last copy")
	}
}

// isCopy reports whether a file can keep the VM current, which a snapshot cannot.
func isCopy(path string) bool { return !strings.Contains(path, ".snapshots/") || isReplaced(path) }

// isReplaced reports whether a file has the disk that a person has replaced, by a rollback or a
// restore.
func isReplaced(path string) bool { return strings.Contains(path, ".snapshots/"+disk.ReplacedPrefix) }

// listKept returns the kept images that the status names.
func (p *player) listKept() (paths []string) {
	for _, host := range Hosts {
		for _, k := range p.seen[host].Disks.Kept {
			if path := filepath.Join(storage(p.site, host), filepath.Base(k.Path)); isSameFile(path, k.Path) {
				paths = append(paths, path)
			}
		}
	}
	return paths
}

func isSameFile(path, other string) bool {
	a, errA := os.Stat(path)
	b, errB := os.Stat(other)
	return errA == nil && errB == nil && os.SameFile(a, b)
}

// judge fails the story unless each owed marker is where a person finds it. colod may be renaming
// an image just now, so it waits for that. A marker that is lost does not come back.
func (p *player) judge(end string) {
	var faults []string
	p.poll(10*time.Second, func() bool { faults = p.findFaults(end); return faults == nil })
	if host, images := p.findPrimary(); host != "" {
		p.checkDisks(host, images)
	}
	if kept := p.listKept(); p.expect == Ordinary && (end != endProtected || p.isParted() || kept != nil && !p.wasCutMidway) {
		faults = append(faults, fmt.Sprintf("NOT ORDINARY: the VM is %s, and these images are kept: %q", end, kept))
	}
	if end == endNoDaemon || end == endBusy {
		faults = append(faults, "STUCK: colod neither protects the VM nor tells a person what to do")
	}
	if faults != nil {
		p.t.Errorf("%s\nthe story ends as %q\na: %+v\nb: %+v", strings.Join(faults, "\n"), end, p.seen["a"], p.seen["b"])
	}
}

func (p *player) findFaults(end string) (faults []string) {
	primary, images := p.findPrimary()
	kept, places := p.listKept(), p.locate(Hosts...)
	// Where a person is asked, or colod is not done, the images that wait at their paths count.
	waits := end != endProtected && end != endAlone || p.isParted() || p.cannotKeep()
	isNamed := func(path string) bool {
		needed, known := p.disks[filepath.Base(path)]
		isRemoved := known && !needed && !slices.Contains(images, filepath.Join(storage(p.site, primary), filepath.Base(path)))
		return slices.Contains(images, path) || slices.Contains(kept, path) || isReplaced(path) ||
			isOrdinary(path) && (waits || isRemoved)
	}
	for _, marker := range slices.Sorted(maps.Keys(p.owed)) {
		at := places[marker]
		switch {
		case at == nil:
			faults = append(faults, "LOST: "+marker+" is in no file")
		case !slices.ContainsFunc(at, isNamed):
			faults = append(faults, fmt.Sprintf("NOT NAMED: %s is only in %q", marker, at))
		case p.expect != "" && primary != "" && !slices.ContainsFunc(at, func(path string) bool { return slices.Contains(images, path) }):
			faults = append(faults, fmt.Sprintf("NOT CURRENT: the VM runs without %s, which is in %q", marker, at))
		}
	}
	return faults
}
