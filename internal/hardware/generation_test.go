package hardware

import (
	"strings"
	"testing"
)

func TestGenerationID(t *testing.T) {
	const old, next = "43dc0cf8-809b-4adb-9bea-a9abb5f3d90e", "00000000-1111-4222-8333-444444444444"
	fill := strings.NewReplacer("OLD", old, "NEXT", next).Replace
	for line, want := range map[string]string{
		"-device vmgenid,guid=OLD":                  "-device vmgenid,guid=NEXT",
		"-uuid OLD -device vmgenid,guid=OLD,id=g":   "-uuid OLD -device vmgenid,guid=NEXT,id=g",
		"--device guid=auto,driver=vmgenid":         "--device guid=NEXT,driver=vmgenid",
		"-device vmgenid":                           "-device vmgenid,guid=NEXT",
		`-device {"driver":"vmgenid","guid":"OLD"}`: `-device {"driver":"vmgenid","guid":"NEXT"}`,
		`-device {"driver":"vmgenid"}`:              `-device {"guid":"NEXT","driver":"vmgenid"}`,
		"-name vmgenid -device pvpanic,id=vmgenid":  "-name vmgenid -device pvpanic,id=vmgenid",
	} {
		args := strings.Fields(fill(line))
		got := WithGenerationID(args, next)
		if strings.Join(got, " ") != fill(want) || strings.Join(args, " ") != fill(line) {
			t.Errorf("%s: %q becomes %q", line, args, got)
		}
		if id, has := FindGenerationID(args); has != (line != want) || (id == old) != strings.Contains(line, "OLD") {
			t.Errorf("%s has the ID %q, and the device: %t", line, id, has)
		}
		if id := ReadTraits(got).GenerationID; (id == next) != (line != want) {
			t.Errorf("%q has the trait %q", got, id)
		}
		// The ID may come from another host, and must not add properties.
		if got := WithGenerationID(args, next+",x=y"); strings.Join(got, " ") != fill(line) {
			t.Errorf("%s: %q", line, got)
		}
	}
}
