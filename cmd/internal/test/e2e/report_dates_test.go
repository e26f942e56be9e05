package e2e

import (
	"bufio"
	"bytes"
	"io"
	"net"
	"net/http"
	"time"

	"colod/deploy/lab/workload/image"
)

// aroundChange is how long before and after a change of the VM's second it is asked for the
// date.
const aroundChange = 50 * time.Millisecond

// askDates asks the VM for the date over one connection for some time, and returns all its
// responses. It does so without a pause where the VM's second changes: nowhere else can one copy's
// clock show another date than the other's.
func (r *reportLab) askDates(d time.Duration) []byte {
	r.t.Helper()
	end := time.Now().Add(d)
	c, err := (&clientDialer{l: r.Lab}).DialTimeout("tcp", net.JoinHostPort(image.IPv4, "80"), d)
	if err != nil {
		r.t.Logf("ask for the date: %v", err)
		return nil
	}
	defer c.Close()
	_ = c.SetDeadline(end.Add(time.Minute)) // a takeover may be under way
	var said bytes.Buffer
	answers := bufio.NewReader(io.TeeReader(c, &said))
	last, changes, changed := "", 0, time.Time{}
	for time.Now().Before(end) {
		_, err := io.WriteString(c, "GET /date HTTP/1.1\r\nHost: guest\r\n\r\n")
		var resp *http.Response
		if err == nil {
			resp, err = http.ReadResponse(answers, nil)
		}
		if err == nil {
			_, err = io.Copy(io.Discard, resp.Body)
		}
		if err != nil {
			r.t.Logf("ask for the date: %v", err)
			break
		}
		if date := resp.Header.Get("Date"); date != last {
			last, changed = date, time.Now()
			changes++
		}
		switch since := time.Since(changed); {
		case changes < 2: // the first answer is no change
			time.Sleep(aroundChange / 10)
		case since > aroundChange:
			time.Sleep(time.Second - aroundChange - since)
		}
	}
	return said.Bytes()
}
