package web

import (
	"bytes"
	"encoding/json"
	"fmt"
	"net/http"

	"colod/compare/report"
	"colod/coordinator/api"
)

// A caller with the role read gets only the shape of what a VM has sent, as everybody does with
// reports.payload: redact. The finished response is masked, because it may come from another host,
// which does not know the caller's role.

func maskReport(r *report.Report) { report.PayloadRedact.Report(r) }

func maskDetails(d *api.GuestDetails) {
	for _, key := range []string{"vm.args", "vm.append"} { // they may hold a password
		if d.Settings[key] != "" {
			d.Settings[key] = "(hidden)"
		}
	}
	for i := range d.Reports {
		maskReport(&d.Reports[i])
	}
	for i := range d.ByService {
		r := report.Report{Cause: d.ByService[i].Cause}
		maskReport(&r)
		d.ByService[i].Cause = r.Cause
	}
}

func maskHostStatus(st *api.NodeStatus) {
	for i := range st.Pairs {
		maskVMStatus(&st.Pairs[i])
	}
}

func maskVMStatus(st *api.PairStatus) {
	if last := st.Divergences.Last; last != nil {
		last.Primary, last.Secondary = report.MaskHex(last.Primary), report.MaskHex(last.Secondary)
	}
}

// maskJSON returns a function that decodes a line as a T, masks it, and encodes it again. That
// drops the fields that only a later release knows, which may hold the VM's data too.
func maskJSON[T any](mask func(*T)) func([]byte) ([]byte, error) {
	return func(line []byte) ([]byte, error) {
		v := new(T)
		if err := json.Unmarshal(line, v); err != nil {
			return nil, fmt.Errorf("mask a response: %w", err)
		}
		mask(v)
		return json.Marshal(v)
	}
}

// serveMasked calls h, and masks each line of its response. If a line cannot be masked, the
// response is aborted, so that the client does not take the lines before it for all.
func serveMasked(h http.Handler, w http.ResponseWriter, r *http.Request, mask func([]byte) ([]byte, error)) {
	m := &maskingWriter{w: w, mask: mask}
	h.ServeHTTP(m, r)
	if len(m.pending) > 0 {
		panic(http.ErrAbortHandler)
	}
}

// maskingWriter masks a response that has one JSON value per line. It has no method Unwrap, so no
// handler can write past it.
type maskingWriter struct {
	w       http.ResponseWriter
	mask    func([]byte) ([]byte, error)
	status  int    // 0 until the header is written
	pending []byte // not sent: the start of a line, or all from a line that has failed
}

func (m *maskingWriter) Header() http.Header { return m.w.Header() }

func (m *maskingWriter) WriteHeader(status int) {
	m.status = status
	m.w.Header().Del("Content-Length")
	m.w.WriteHeader(status)
}

func (m *maskingWriter) Write(b []byte) (int, error) {
	if m.status == 0 {
		m.WriteHeader(http.StatusOK)
	}
	if m.status >= http.StatusMultipleChoices { // a redirect or a refusal has only colod's own words
		return m.w.Write(b)
	}
	m.pending = append(m.pending, b...)
	for {
		line, rest, isWhole := bytes.Cut(m.pending, []byte("\n"))
		if !isWhole {
			return len(b), nil
		}
		masked, err := m.mask(line)
		if err == nil {
			_, err = m.w.Write(append(masked, '\n'))
		}
		if err != nil {
			return 0, err
		}
		m.pending = rest
	}
}
