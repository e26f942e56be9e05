package registry

import (
	"slices"
	"strings"
	"testing"
)

// releasedFeatures is what a host of e72ed8ef announces, besides the roll call.
var releasedFeatures = strings.Fields(`console screen backup disks verify snapshots restore overview
	witness site description turns any-host relay differences-2 differences-ahead-1 equal-pages-1
	early-checkpoints-1 qemu-notices-1 disk-removal entries hosts host-removal timeline-1
	live-settings run-ahead-1 machine-traits test-bridge`)

// A host of e72ed8ef does without each feature that it misses, and it has no other features.
func TestFeaturesOfTheRelease(t *testing.T) {
	for _, feature := range append([]string{"roll-call-1"}, releasedFeatures...) {
		if !slices.Contains(Features(), feature) {
			t.Errorf("%q is not announced", feature)
		}
	}
	if !slices.Equal(requiredFeatures[:], releasedFeatures) {
		t.Errorf("required are %q, but the release announces %q", requiredFeatures, releasedFeatures)
	}
}

func TestExplainTooOld(t *testing.T) {
	// What 2edf0223, the release before e72ed8ef, announces.
	before := strings.Fields(`console screen backup disks verify snapshots restore overview witness
		site description turns any-host differences-2 differences-ahead-1 equal-pages-1
		early-checkpoints-1 qemu-notices-1 disk-removal entries timeline-1 live-settings run-ahead-1
		machine-traits roll-call-1`)
	for name, c := range map[string]struct {
		host  *Node
		isOld bool
	}{
		"not described yet": {nil, false},
		"e72ed8ef":          {&Node{Answers: releasedFeatures}, false},
		"this colod":        {&Node{Answers: Features()}, false},
		"2edf0223":          {&Node{Answers: before}, true},
		"without features":  {&Node{}, true},
	} {
		if why := c.host.ExplainTooOld(); (why != "") != c.isOld || c.isOld && !strings.Contains(why, "upgrade that host to e72ed8ef") {
			t.Errorf("%s: %q", name, why)
		}
	}
}
