package doctor

import (
	"context"
	"encoding/json"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"testing"

	"colod/internal/test/must"
	"colod/internal/test/need"
)

// inService is set in the process that has the rights of the service.
const inService = "COLOD_TEST_DOCTOR_IN_SERVICE"

// TestRightsOfTheService: the rights that the unit gives are those that doctor wants and that
// docs/install.md names, and with them alone nothing is missing.
func TestRightsOfTheService(t *testing.T) {
	if os.Getenv(inService) != "" {
		must.OK(t, json.NewEncoder(os.Stdout).Encode(Run(context.Background(), Options{})))
		os.Exit(0)
	}
	need.Root(t)
	unit, err := os.ReadFile("../../../../deploy/systemd/colod.service")
	must.OK(t, err)
	page, err := os.ReadFile("../../../../docs/install.md")
	must.OK(t, err)
	var want []string
	for _, c := range capabilities {
		want = append(want, c.name)
	}
	given := regexp.MustCompile(`(?m)^CapabilityBoundingSet=(.*)$`).FindSubmatch(unit)
	const optional = "CAP_SYS_NICE" // colod works without it, with slower takeovers of large VMs
	if given == nil || !slices.Equal(strings.Fields(string(given[1])), append(slices.Clone(want), optional)) {
		t.Fatalf("the unit gives %q, doctor wants %q", given, want)
	}
	if ambient := "\nAmbientCapabilities=" + string(given[1]) + "\n"; !strings.Contains(string(unit), ambient) {
		t.Errorf("the unit lacks %q", ambient)
	}
	if words := "the capabilities " + strings.Join(want, " and "); !strings.Contains(string(page), words) {
		t.Errorf("docs/install.md does not say %q", words)
	}

	if !strings.Contains(string(page), optional) {
		t.Errorf("docs/install.md does not name %s", optional)
	}

	set := "-all"
	for _, c := range want {
		set += ",+" + strings.ToLower(strings.TrimPrefix(c, "CAP_"))
	}
	cmd := exec.Command("setpriv", "--bounding-set", set, "--inh-caps", set, os.Args[0], "-test.run", "^TestRightsOfTheService$")
	cmd.Env = append(os.Environ(), inService+"=1")
	cmd.Stderr = os.Stderr
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("run with %s: %v", set, err)
	}
	var found []Finding
	if err := json.Unmarshal(out, &found); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	if len(found) < 5 || !Healthy(found) {
		t.Errorf("with the rights of the service: %+v", found)
	}
}
