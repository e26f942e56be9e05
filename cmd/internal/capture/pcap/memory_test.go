package pcap

import (
	"fmt"
	"runtime"
	"strings"
	"testing"

	"colod/cmd/internal/capture"
	"colod/compare/report"
	"colod/internal/test/must"
)

// A difference that was reported takes no more memory, also while its connection goes on.
func TestDifferencesAreNotKept(t *testing.T) {
	const responses = 400
	var files [2]*File
	for side := range files {
		d := dialog{from: "10.0.0.9:4000", port: 80, end: endFIN}
		for i := range responses {
			d.parts = append(d.parts, "GET / HTTP/1.1\r\n\r\n", http(fmt.Sprintf("X-Id: %d%07d\r\n", side, i), strings.Repeat("x", 4096)))
		}
		var err error
		files[side], err = Read(tape(t, "10.0.0.1", 7, d), silent)
		must.OK(t, err)
	}
	var first, last runtime.MemStats
	r, err := Compare(files[0], files[1], capture.Options{}, silent, func(r *report.Report) {
		if stats := map[uint64]*runtime.MemStats{1: &first, responses: &last}[r.Number]; stats != nil {
			runtime.GC()
			runtime.ReadMemStats(stats)
		}
	})
	must.OK(t, err)
	if each := (int64(last.HeapAlloc) - int64(first.HeapAlloc)) / responses; r.Divergences != responses || each > 1024 {
		t.Errorf("%d differences keep %d bytes each", r.Divergences, each)
	}
}
