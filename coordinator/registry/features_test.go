package registry

import (
	"slices"
	"strings"
	"testing"
)

// releasedFeatures is what a host of e72ed8ef announces if its witness has no roll call.
var releasedFeatures = strings.Fields(`console screen backup disks verify snapshots restore overview
	witness site description turns any-host relay differences-2 differences-ahead-1 equal-pages-1
	early-checkpoints-1 qemu-notices-1 disk-removal entries hosts host-removal timeline-1
	live-settings run-ahead-1 machine-traits test-bridge`)

// A host of e72ed8ef does without each feature that it misses, and it has no other features.
func TestFeaturesOfTheRelease(t *testing.T) {
	for _, feature := range releasedFeatures {
		if !slices.Contains(Features(), feature) {
			t.Errorf("%q is not announced", feature)
		}
	}
	if !slices.Equal(requiredFeatures[:], releasedFeatures) {
		t.Errorf("required are %q, but the release announces %q", requiredFeatures, releasedFeatures)
	}
}
