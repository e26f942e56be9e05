package stories

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"time"

	"colod/coordinator/api"
	"colod/coordinator/pair"
	"colod/internal/test/must"
	"colod/internal/util/sparse"
)

// This file plays those steps of a story (doc.go) that are commands of colod. The player is in
// play.go. A marker is a text that the VM has saved on a disk, and excusing it permits its loss
// (oracle.go).

// commandLimit is when a person gives up waiting for a command. What it has begun may go on.
const commandLimit = 15 * time.Second

// commands is what the person who types remembers.
type commands struct {
	running sync.WaitGroup // those that nobody waits for
	removed string         // file name of the disk that was removed last
}

func isRefusal(err error) bool { return err != nil && !errors.Is(err, context.DeadlineExceeded) }

// typeCommand plays a step such as "start b", and records what the person has decided to give up. A
// hasty step does not wait for the command.
func (p *player) typeCommand(w []string, hasty bool) bool {
	command, host, argument := w[0], w[1], w[len(w)-1]
	if p.off[host] {
		if host = other(host); p.off[host] {
			return false
		}
	}
	switch command {
	case "remove":
		_, images := p.findPrimary()
		if len(images) < 2 {
			return false
		}
		argument, p.removed = fmt.Sprint(len(images)-1), filepath.Base(images[len(images)-1])
		p.releaseDisk(p.removed)
	case "shutdown", "delete":
		defer p.expectLastWords()()
	}
	if hasty {
		request := p.prepare(command, host, argument)
		p.running.Go(func() { _ = request() }) // the next step is likely to make it fail
		return true
	}
	var given []string
	if command == "choose" {
		given = p.listOnlyOn(other(argument))
	}
	refused := isRefusal(p.run(command, host, argument))
	if !refused || p.isParted() {
		p.excuse(given, "a person has chosen the other disks")
	}
	p.look()
	return !refused
}

// run types a command and waits for it.
func (p *player) run(command, host, argument string) error {
	err := p.prepare(command, host, argument)()
	if err != nil {
		p.note("        %.300s", err)
	}
	return err
}

// prepare returns a function that makes the request of a command, as package cli does.
func (p *player) prepare(command, host, argument string) func() error {
	c, vm, limit := p.client(host), p.site.VM(), commandLimit
	if p.off[Witness] { // most commands wait for it
		limit /= 4
	}
	backup := p.backups["a"][firstImage].data
	return func() error {
		ctx, cancel := context.WithTimeout(p.t.Context(), limit)
		defer cancel()
		var err error
		do := func(op pair.Op, req api.OpRequest) { _, err = c.Do(ctx, vm, op, req) }
		change := func(change api.SiteChange) { change.Pair = vm; _, err = c.ChangeSite(ctx, change) }
		ignore := func(api.SnapshotProgress) {}
		switch command {
		case "start", "protect", "delete":
			do(pair.Op(command), api.OpRequest{})
		case "force-start":
			do(pair.OpStart, api.OpRequest{Force: true})
		case "force-failover":
			do(pair.OpForce, api.OpRequest{})
		case "create":
			do(pair.OpStart, api.OpRequest{On: true})
		case "shutdown":
			do(pair.OpStop, api.OpRequest{})
		case "reboot":
			do("restart", api.OpRequest{Orderly: true})
		case "migrate":
			do(pair.OpSwitchover, api.OpRequest{})
		case "choose":
			do("choose", api.OpRequest{Target: argument})
		case "add":
			change(api.SiteChange{AddDisk: "1M"})
		case "remove":
			change(api.SiteChange{RemoveDisk: new(int(argument[0] - '0'))})
		case "resize":
			change(api.SiteChange{Set: map[string]string{"disks[0].size": "+1M"}})
		case "verify":
			_, err = c.VerifyDisks(ctx, vm, api.VerifyRequest{}, func(api.DiskCopy) {})
		case "repair":
			err = c.ForceRepairDisks(ctx, vm)
		case "snapshot":
			_, err = c.TakeSnapshot(ctx, vm, api.SnapshotRequest{NoFreeze: true}, ignore)
		case "rollback":
			var all []api.Snapshot
			if all, err = c.Snapshots(ctx, vm); len(all) > 0 {
				_, err = c.Rollback(ctx, vm, all[0].Name, api.RollbackRequest{}, ignore)
			}
		case "recover": // colod restore, with the image in the backup of host a
			req := api.RestoreRequest{Time: p.began, Disks: []api.RestoreDisk{{Size: int64(len(backup)), Bytes: int64(len(backup))}}}
			_, err = c.Restore(ctx, vm, req, func(w io.Writer) error { return sendImage(w, p.site.Dir(host), backup) }, ignore)
		default:
			p.t.Errorf("%q is no step", command)
		}
		if err != nil && ctx.Err() != nil {
			return ctx.Err()
		}
		return err
	}
}

func sendImage(w io.Writer, dir string, image []byte) error {
	f, err := os.CreateTemp(dir, "backup")
	if err != nil {
		return err
	}
	defer os.Remove(f.Name())
	defer f.Close()
	if _, err := f.Write(image); err != nil {
		return err
	}
	return sparse.Send(w, f, func(int64) {})
}

var firstDiskLine = regexp.MustCompile(`(?m)^.*/` + firstImage + `.*\n`)

// giveBack lists the removed disk in colod.yaml on both hosts, as the manual says.
func (p *player) giveBack() bool {
	if primary, _ := p.findPrimary(); p.removed == "" || primary != "" {
		return false
	}
	for _, host := range Hosts {
		path := filepath.Join(p.site.Dir(host), "colod.yaml")
		text, err := os.ReadFile(path)
		must.OK(p.t, err)
		if strings.Contains(string(text), ".qcow2") {
			return false
		}
		first := firstDiskLine.FindString(string(text))
		indent, _, _ := strings.Cut(first, "-")
		added := fmt.Sprintf("%s- {path: %s, format: qcow2, size: 1M}\n", indent, filepath.Join(p.site.Dir(host), "fs", p.removed))
		must.OK(p.t, os.WriteFile(path, []byte(strings.Replace(string(text), first, first+added, 1)), 0o600))
	}
	for _, host := range Hosts {
		if p.off[host] {
			continue
		}
		ctx, cancel := context.WithTimeout(p.t.Context(), commandLimit)
		if _, err := p.client(host).Reload(ctx); err != nil {
			p.note("        reload %s: %.300s", host, err)
		}
		cancel()
	}
	return true
}
