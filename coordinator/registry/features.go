package registry

import "slices"

// This file is the one place for the features that hosts announce to each other in [Node.Answers].
//
// A host of release e72ed8ef asks for each of requiredFeatures before it uses the feature, so this
// colod announces them all. This colod does not ask for a single one of them.
//
// A feature that e72ed8ef lacks is negotiated here and nowhere else: it gets a constant in this
// file, [Features] announces it, and a method of [Node] in this file asks for it. All of that can
// be deleted when e72ed8ef is no longer supported.

// requiredFeatures are the features that every host of e72ed8ef announces. The roll call is not
// among them, because it depends on the kind of witness.
var requiredFeatures = [...]string{
	"console", "screen", "backup", "disks", "verify", "snapshots", "restore", "overview", "witness",
	"site", "description", "turns", "any-host", "relay",
	"differences-2", "differences-ahead-1", "equal-pages-1", "early-checkpoints-1", "qemu-notices-1",
	"disk-removal", "entries", "hosts", "host-removal", "timeline-1", "live-settings", "run-ahead-1",
	"machine-traits", "test-bridge",
}

// Features returns the features that this colod announces with any kind of witness.
func Features() []string { return slices.Clone(requiredFeatures[:]) }
