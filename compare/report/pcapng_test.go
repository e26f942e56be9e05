package report

import (
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"colod/internal/test/must"
	"colod/internal/test/need"
)

// TestTsharkDecodesBothCopies: the secondary's response is no repetition of the primary's. Both are
// decoded, also if the report has only their first bytes.
func TestTsharkDecodesBothCopies(t *testing.T) {
	need.Programs(t, "tshark")
	makeResponse := func(port uint16, rest string) *Report {
		v := makeDivergence(datedHead+rest, 80)
		v.Key.PeerPort, v.Offset, v.Len = port, v.Around, uint32(len(v.PrimaryAround))
		r := fromDivergence(v, "", 256)
		r.Time = day
		return r
	}
	overIPv6 := makeResponse(40002, "Content-Length: 0\r\n\r\n")
	overIPv6.Flow.Guest, overIPv6.Flow.Peer = "2001:db8::1", "2001:db8::2"
	all := []*Report{makeResponse(40000, "Content-Length: 0\r\n\r\n"), makeResponse(40001, "Content-Length: 900\r\n\r\n"+strings.Repeat("x", 900)), overIPv6}
	var b bytes.Buffer
	must.OK(t, WritePcapng(&b, all))
	path := filepath.Join(t.TempDir(), "x.pcapng")
	must.OK(t, os.WriteFile(path, b.Bytes(), 0o600))
	out, err := exec.Command("tshark", "-n", "-r", path, "-T", "fields", "-E", "separator=|",
		"-o", "tcp.check_checksum:TRUE", "-e", "http.date", "-e", "tcp.checksum.status", "-e", "tcp.analysis.flags", "-e", "_ws.malformed").Output()
	must.OK(t, err)
	const good, cutOff = "1", "2" // the status of a checksum
	const both = "Sat, 21 Nov 2026 15:09:25 GMT|%[1]s||\nSat, 21 Nov 2026 15:09:26 GMT|%[1]s||\n"
	if want := fmt.Sprintf(both, good) + fmt.Sprintf(both, cutOff) + fmt.Sprintf(both, good); string(out) != want {
		t.Errorf("tshark shows\n%swant\n%s", out, want)
	}
}
