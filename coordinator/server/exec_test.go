package server

import (
	"fmt"
	"strings"
	"testing"

	"colod/coordinator/api"
)

func TestAuditLogHasNoArguments(t *testing.T) {
	for want, command := range map[string][]string{
		"/usr/bin/mysql": {"/usr/bin/mysql", "-psecret"}, "mysql": {"mysql -psecret"}, "PASSWORD": {"PASSWORD=secret", "psql"},
	} {
		e := describeExec("web1", api.AuditWho{}, command)
		if e.Args["program"] != want || strings.Contains(fmt.Sprint(e), "secret") {
			t.Errorf("%q has the entry %v", command, e)
		}
	}
}
