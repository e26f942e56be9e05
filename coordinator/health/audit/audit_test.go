package audit

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/rs/zerolog"

	"colod/coordinator/api"
	"colod/internal/test/must"
)

// TestAuditTorn: a line that a crash has torn is left out and swallows no
// other one.
func TestAuditTorn(t *testing.T) {
	path := filepath.Join(t.TempDir(), "audit.log")
	l := &bytes.Buffer{}
	a := Open(path, "a", zerolog.New(l))
	if all, err := a.Last(10, ""); err != nil || len(all) != 0 {
		t.Fatalf("no file: %v, %v", all, err)
	}
	for i := range 3 {
		a.Write(api.AuditEntry{What: "stop", Pair: []string{"g", "h", "g"}[i], TookMS: int64(i)})
	}
	f, err := os.OpenFile(path, os.O_APPEND|os.O_WRONLY, 0)
	must.OK(t, err)
	if _, err := f.WriteString(`{"time":"2026-`); err != nil {
		t.Fatal(err)
	}
	f.Close()
	a.Write(api.AuditEntry{What: "start", Pair: "g"})
	all, err := a.Last(10, "")
	if err != nil || len(all) != 4 || all[3].What != "start" || all[0].Node != "a" {
		t.Errorf("%+v, %v", all, err)
	}
	if all, err = a.Last(2, "g"); err != nil || len(all) != 2 || all[0].TookMS != 2 {
		t.Errorf("%+v, %v", all, err)
	}
	if st, err := os.Stat(path); err != nil || st.Mode().Perm() != 0o600 {
		t.Errorf("mode: %v, %v", st.Mode(), err)
	}
	os.Remove(path)
	must.OK(t, os.Mkdir(path, 0o700))
	a.Write(api.AuditEntry{What: "start"})
	if !strings.Contains(l.String(), "write audit log") {
		t.Errorf("a failure is not told: %s", l)
	}
}
