package cli

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/rogpeppe/go-internal/testscript"

	"colod/cmd/internal/admin/protect"
	"colod/cmd/internal/capture"
	"colod/cmd/internal/capture/pcap"
	"colod/cmd/internal/cli/console"
	"colod/internal/test/must"
	"colod/qmp/qmptest"
)

func TestMain(m *testing.M) {
	protect.LifeTimeout = 0 // the VMs of these tests send nothing
	console.QuietTimeout = 5 * time.Second
	if name := filepath.Base(os.Args[0]); name != "colod" && name != capture.Program {
		defer qmptest.Tidy()()
	}
	testscript.Main(m, map[string]func(){
		"colod": func() { os.Exit(Main("")) },
		capture.Program: func() {
			if err := pcap.Serve(os.Stdin, os.Stdout); err != nil {
				fmt.Fprintln(os.Stderr, err)
				os.Exit(1)
			}
		},
	})
}

// TestScripts runs the command line as people do; see testdata/script.
func TestScripts(t *testing.T) {
	testscript.Run(t, testscript.Params{
		Dir:                 "testdata/script",
		RequireExplicitExec: true,
		RequireUniqueNames:  true,
		Setup: func(e *testscript.Env) error {
			e.Setenv("COLOD_SOCKET", e.Getenv("WORK")+"/api.sock")
			return os.MkdirAll(e.Getenv("WORK")+"/tmp", 0o755)
		},
	})
}

// TestStartsWithoutTables: the tables that gopacket fills when a program starts would double the
// time of colod status.
func TestStartsWithoutTables(t *testing.T) {
	out, err := exec.Command("go", "list", "-deps", "colod/cmd/colod").Output()
	must.OK(t, err)
	if strings.Contains(string(out), "gopacket/gopacket") {
		t.Error("colod is linked with gopacket: only colod-capture may be")
	}
}
