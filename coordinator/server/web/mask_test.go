package web

import (
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/iotest"

	"colod/compare/report"
	"colod/coordinator/api"
)

// TestMaskFailsClosed: a reader gets nothing of another host's response that has not been masked,
// however that response is cut or damaged.
func TestMaskFailsClosed(t *testing.T) {
	const line = `{"request":"GET /secret","bytes":{"payload":"full","primary":"4b7837"},"later":"secret"}` + "\n"
	for _, c := range []struct {
		name, body string
		lines      int
		isAborted  bool
	}{
		{"whole", line + line, 2, false},
		{"empty", "", 0, false},
		{"cut", line + line[:30], 1, true},
		{"no JSON", line + "secret\n" + line, 1, true},
	} {
		t.Run(c.name, func(t *testing.T) {
			w := httptest.NewRecorder()
			defer func() {
				got := w.Body.String()
				if isAborted := recover() == http.ErrAbortHandler; isAborted != c.isAborted {
					t.Errorf("aborted: %t", isAborted)
				}
				if strings.Contains(got, "secret") || strings.Count(got, `"primary":"416130"`) != c.lines || strings.Count(got, "\n") != c.lines {
					t.Errorf("the reader gets %q", got)
				}
			}()
			serveMasked(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
				_, _ = io.Copy(w, iotest.OneByteReader(strings.NewReader(c.body))) // the test looks at what has arrived
			}), w, request("GET", "https://a/"), maskJSON(maskReport))
		})
	}
}

func TestMaskHidesFreeSettings(t *testing.T) {
	d := api.GuestDetails{Settings: map[string]string{"vm.args": `["-fw_cfg","string=secret"]`, "vm.append": "password=secret", "vm.memory": "1G"}}
	if maskDetails(&d); strings.Contains(d.Settings["vm.args"]+d.Settings["vm.append"], "secret") || d.Settings["vm.memory"] != "1G" {
		t.Errorf("the role read gets %v", d.Settings)
	}
}

func TestMaskHidesFieldsOfCauses(t *testing.T) {
	d := api.GuestDetails{ByService: []report.ServiceCause{{Cause: report.Cause{Kind: report.KindJSONField, Field: "secret"}, Count: 2}}}
	if maskDetails(&d); d.ByService[0].Cause.Field != "" || d.ByService[0].Count != 2 {
		t.Errorf("the role read gets %+v", d.ByService)
	}
}
