// Package ocf has the tests of the Pacemaker agent that need no VM.
package ocf

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"colod/internal/test/must"
)

// fakeColod ends each orderly shutdown with the next status of $STATUSES, or else with the last.
const fakeColod = `#!/bin/sh
case "$1 $3" in
status*) printf '"pair": "g",\n"state": "protected",\n"role": "speaker",\n' ;;
"shutdown --now") echo now >>"$HA_RSCTMP/calls" ;;
*)
	echo ask >>"$HA_RSCTMP/calls"
	set -- $STATUSES
	for _ in $(sed 1d "$HA_RSCTMP/calls"); do [ $# = 1 ] || shift; done
	exit "$1"
	;;
esac
`

// TestStopOutlastsLostContact: lost contact is no reason to power the VM off before the deadline.
func TestStopOutlastsLostContact(t *testing.T) {
	stat, err := os.ReadFile("/proc/self/stat") // this process plays QEMU
	must.OK(t, err)
	_, fields, _ := strings.Cut(string(stat), ") ")
	for _, c := range []struct {
		statuses, calls  string
		timeout, atLeast time.Duration
	}{
		{"0", "ask ", time.Minute, 0},
		{"1", "ask now ", time.Minute, 0},
		{"3 1 0", "ask ask ask ", time.Minute, 0},
		{"3", "(ask )*now ", 4 * time.Second, 2900 * time.Millisecond},
	} {
		dir := t.TempDir()
		must.OK(t, os.MkdirAll(filepath.Join(dir, "vm/g"), 0o700))
		for name, text := range map[string]string{
			"colod":          fakeColod,
			"ocf-shellfuncs": "OCF_SUCCESS=0 OCF_ERR_GENERIC=1\nocf_log() { :; }\nocf_is_true() { $1; }\nhave_binary() { :; }\n",
			"vm/g/vm.json":   fmt.Sprintf("\"pid\": %d,\n\"start_ticks\": %s\n", os.Getpid(), strings.Fields(fields)[19]),
		} {
			must.OK(t, os.WriteFile(filepath.Join(dir, name), []byte(text), 0o700))
		}
		agent := exec.CommandContext(t.Context(), "sh", "colod", "stop")
		agent.Env = append(os.Environ(), "OCF_FUNCTIONS_DIR="+dir, "HA_RSCTMP="+dir, "STATUSES="+c.statuses,
			"OCF_RESKEY_pair=g", "OCF_RESKEY_binary="+dir+"/colod", "OCF_RESKEY_socket="+dir+"/api.sock",
			fmt.Sprint("OCF_RESKEY_CRM_meta_timeout=", c.timeout.Milliseconds()))
		began := time.Now()
		said, err := agent.CombinedOutput()
		took := time.Since(began)
		calls, _ := os.ReadFile(filepath.Join(dir, "calls"))
		isRight := regexp.MustCompile("^" + c.calls + "$").MatchString(strings.ReplaceAll(string(calls), "\n", " "))
		if err != nil || !isRight || took < c.atLeast {
			t.Errorf("exit statuses %s: calls %q within %s, %v, %s", c.statuses, calls, took, err, said)
		}
	}
}
