package vmimport

import (
	"context"
	"strings"

	"colod/coordinator/config"
	"colod/coordinator/host/preflight"
	"colod/coordinator/site"
)

// TryEntry runs this host's checks on the entry that [Options.MakeEntry] has returned, before
// anything is copied, and returns what they find. Nothing is refused, because the entry can still
// be edited. A machine without colod's configuration will not run the VM, and is not checked.
func (o *Options) TryEntry(ctx context.Context, entry string) (notes []string) {
	cfg, err := site.LoadConfig(o.Config)
	if err != nil {
		return nil
	}
	p, err := config.CheckPair("entry", []byte(strings.Replace(entry, "  - ", "    ", 1)))
	if err != nil || p.NodeOf(cfg.Node).Name == "" {
		return nil
	}
	p.CDROMs = nil // they are not copied yet
	for _, problem := range preflight.NewHost(cfg.StateDir).Check(ctx, nil, p) {
		lead := "this host cannot run the VM like this: "
		if problem.Warning {
			lead = "on this host: "
		}
		notes = append(notes, lead+problem.Error())
	}
	return notes
}
