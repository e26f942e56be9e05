package cli

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"colod/coordinator/config"
	"colod/internal/test/must"
	"colod/internal/util/statefile"
)

// TestHook: a VM with a network card of one of colod's VMs is not started by other programs,
// whatever else is wrong; every other VM is.
func TestHook(t *testing.T) {
	dir := t.TempDir()
	put := func(name, text string) string {
		path := filepath.Join(dir, name)
		must.OK(t, os.WriteFile(path, []byte(text), 0o600))
		return path
	}
	example := config.Example() // its guest1 has the card 52:54:00:12:34:56
	good, none := put("good.yaml", example), filepath.Join(dir, "none.yaml")
	broken := put("broken.yaml", strings.Replace(example, "\nnode:", "\nnote:", 1))
	adopted := put("adopted.yaml", strings.NewReplacer("# adopt: false", "adopt: true", "# run_dir: /run/colod", "run_dir: "+dir).Replace(example))
	created := put("created.yaml", "state_dir: "+dir+"\nnote: a\npairs: []\n")
	must.OK(t, statefile.Write(filepath.Join(dir, "pairs", "web1", "working"), "a note", map[string]string{"network.mac": "52:54:00:12:34:56"}))
	put("100.conf", "name: web1\nnet0: virtio=52:54:00:12:34:56,bridge=vmbr0\n")
	put("101.conf", "name: web2\nnet0: virtio=52:54:00:99:99:99,bridge=vmbr0\n\n[old]\nnet0: virtio=52:54:00:12:34:56,bridge=vmbr0\n")
	put("103.conf", "lock: backup\nname: web1\nnet0: virtio=52:54:00:12:34:56,bridge=vmbr0\n")
	put("104.conf", "lock: backup\nname: web2\nnet0: virtio=52:54:00:99:99:99,bridge=vmbr0\n")
	domain := func(mac string) string { return "<domain><interface><mac address='" + mac + "'/></interface></domain>" }
	own, other := domain("52:54:00:12:34:56"), domain("52:54:00:99:99:99")
	for name, c := range map[string]struct {
		config, args, domain string
		want                 string // in the refusal; "": it may start
	}{
		"libvirt":                  {good, "web1 prepare begin -", own, "colod runs its guest as guest1. Use 'colod start guest1'"},
		"another VM":               {good, "web2 prepare begin -", other, ""},
		"another phase":            {good, "web1 started begin -", own, ""},
		"no configuration":         {none, "web1 prepare begin -", own, ""},
		"a broken one":             {broken, "web1 prepare begin -", own, "run 'colod config check'"},
		"a broken one, another VM": {broken, "web2 prepare begin -", other, ""},
		"a broken one without it":  {created, "web1 prepare begin -", own, "run 'colod config check'"},
		"adopted, without colod":   {adopted, "web1 prepare begin -", own, "colod does not answer. Run 'systemctl start colod' first"},
		"Proxmox VE":               {good, "100 pre-start", "", "colod runs its guest as guest1"},
		"a backup job":             {good, "103 pre-start", "", "take VM 103 out of them (Datacenter > Backup)"},
		"a backup of another VM":   {good, "104 pre-start", "", ""},
		"only an old snapshot":     {good, "101 pre-start", "", ""},
		"Proxmox VE, afterwards":   {good, "100 post-start", "", ""},
		"a VM without a file":      {good, "102 pre-start", "", ""},
	} {
		var out, errOut bytes.Buffer
		root := (&cli{out: &out, err: &errOut}).rootCommand()
		root.SetIn(strings.NewReader(c.domain))
		root.SetArgs(append([]string{"hook", "--config", c.config, "--vms", dir}, strings.Fields(c.args)...))
		err := root.ExecuteContext(t.Context())
		if code := (&cli{out: &out, err: &errOut}).report(err); c.want == "" && code != exitOK || c.want != "" && (code != exitFailed || !strings.Contains(errOut.String(), c.want)) {
			t.Errorf("%s: exit status %d, %q, want %q", name, code, errOut.String(), c.want)
		}
	}
}
