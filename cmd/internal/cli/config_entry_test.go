package cli

import (
	"fmt"
	"strings"
	"testing"

	"colod/internal/test/need"
)

// TestAddImportedEntry: the entry that import prints is added in every form that editors and shells
// give it. What is not one whole entry is refused with the cause, and changes nothing.
func TestAddImportedEntry(t *testing.T) {
	need.Programs(t, "qemu-img")
	d := newImportDir(t)
	head, _, _ := strings.Cut(rightConfig, "pairs:")
	d.write("before.yaml", head+"spare: {bridge: br0}\npairs: []\n")
	d.sh(`import domain.xml --disk data.raw --check >web1.yaml; cp before.yaml want.yaml; colod config add web1.yaml --config want.yaml`)
	const add = `cp before.yaml colod.yaml; %s <web1.yaml | colod config add --config colod.yaml`
	for _, form := range []string{
		`sed 's/$/\r/'`, `sed '1s/^/\xef\xbb\xbf/'`, `iconv -t UTF-16`, `sed 's/^  //'`, `sed 's/^/    /'`, `sed '1i---'`, `head -c -1`, `grep -v '#'`,
	} {
		d.sh(fmt.Sprintf(add, form) + `; diff want.yaml colod.yaml`)
	}
	for form, cause := range map[string]string{
		`sed '/web1-vdb/,$d'`:        "the entry is cut off",
		`head -n 0`:                  "the entry is empty",
		`cat web1.yaml -`:            "there are 2 entries",
		`sed '1ipairs:'`:             `line 1 of the entry is "pairs:"`,
		`sed 's/smp: 1/& [: /'`:      "the entry:",
		`sed 's/smp: 1/smp: x/'`:     "the entry: vm.smp",
		`sed '/- name:/s/name/nam/'`: "the entry",
		`sed '/smp: 1/p'`:            "the entry: vm.smp: the key is given twice; ",
	} {
		d.refuses(fmt.Sprintf(add, form), cause)
		d.sh(`cmp before.yaml colod.yaml`)
	}
}
