package configfile

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"reflect"
	"slices"
	"strings"

	"colod/cmd/internal/admin/doctor"
	"colod/coordinator/config"
	"colod/coordinator/host/preflight"
	"colod/coordinator/site"
)

// This file checks a configuration file against this host: its bridges, its CD images, and what
// package preflight finds out about each VM.

// newHostChecks returns the checks of this host that package config reports with their lines.
func newHostChecks() *config.Host {
	return &config.Host{Bridge: preflight.CheckCard, CDROM: preflight.CheckCD, Guest: func(*config.VM) (key, what, cure string) { return "", "", "" }}
}

// Check checks a configuration file. If it is for this host, that includes whether the host can
// carry its VMs.
func Check(ctx context.Context, path string) (cfg *config.Config, warnings config.Problems, err error) {
	text, err := os.ReadFile(path)
	if err != nil {
		_, explained := config.Load(path)
		return nil, nil, cmp.Or(explained, err)
	}
	// The playbooks check a file like this before they copy, make or mount anything.
	early := path == "/dev/stdin"
	host := newHostChecks()
	if early {
		host.CDROM = func(string) (what, cure string) { return "", "" }
	}
	var faults config.Problems
	note := func(prefix string, p preflight.Problem) {
		problem := config.Problem{File: path, Key: prefix + p.Key, What: p.What, Cure: p.Cure}
		if p.Warning || early && !p.ByQEMU {
			warnings = append(warnings, problem)
		} else {
			faults = append(faults, problem)
		}
	}
	if file, err := config.Parse(path, text); err == nil { // else its own mistakes come first
		running, err := site.LayOver(file)
		if err != nil {
			running = file
		}
		next := 0
		// Package config asks for each VM of this host in turn, and knows the lines of the keys
		// below vm.
		host.Guest = func(vm *config.VM) (key, what, cure string) {
			for i := next; i < len(file.Pairs); i++ {
				p := file.Pairs[i]
				if p.NodeOf(file.Node).Name == "" || !reflect.DeepEqual(&p.VM, vm) {
					continue
				}
				if next == 0 {
					for _, problem := range preflight.CheckSite(nil, running) {
						note("", problem)
					}
				}
				next = i + 1
				at := slices.IndexFunc(running.Pairs, func(o config.Pair) bool { return o.Name == p.Name })
				if at < 0 {
					break // it was removed from the site
				}
				p.Disks = running.Pairs[at].Disks // their sizes may be settings
				for _, problem := range preflight.NewHost(file.StateDir).Check(ctx, nil, &p) {
					if problem.ByQEMU {
						key, what, cure = strings.TrimPrefix(problem.Key, "vm."), problem.What, problem.Cure
					} else if !strings.HasPrefix(problem.Key, "cdroms") { // host.CDROM has it
						note(fmt.Sprintf("pairs[%d].", i), problem)
					}
				}
				break
			}
			return key, what, cure
		}
	}
	cfg, err = config.CheckText(path, text, host)
	if listed, is := err.(config.Problems); len(faults) > 0 && (is || err == nil) { //nolint:errorlint // CheckText wraps none
		return nil, nil, append(listed, faults...)
	}
	return cfg, warnings, err
}

// listFindings returns the problems of a new VM that the doctor does not find itself.
func listFindings(problems []preflight.Problem) (all []doctor.Finding) {
	for _, p := range problems {
		f := doctor.Finding{Check: "fit", Level: doctor.Bad, What: p.Key + ": " + p.What, Cure: p.Cure}
		if p.Warning {
			f.Level = doctor.Note
		}
		if p.Key == "vm.accel" || p.Key == "vm.memory" || strings.HasPrefix(p.Key, "disks") {
			all = append(all, f)
		}
	}
	return all
}
