package report

import (
	"bytes"
	"encoding/json"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"colod/internal/test/browser"
	"colod/internal/test/must"
)

// TestHTMLInChromium: the page opens from a file, with ten and with ten thousand divergences and
// with hostile ones; it complains of nothing and asks nobody. With COLOD_PICTURES it leaves
// pictures in that directory.
func TestHTMLInChromium(t *testing.T) {
	browser.Need(t)
	dir := t.TempDir()
	pages, paths := map[string][]*Report{"divergences-10": many(10), "divergences-10000": many(10_000), "divergences-hostile": hostile()}, []string(nil)
	for name, all := range pages {
		var page bytes.Buffer
		must.OK(t, WriteHTML(&page, all, Summarize(slices.Values(all), time.Time{}, time.Time{})))
		paths = append(paths, filepath.Join(dir, name+".html"))
		must.OK(t, os.WriteFile(paths[len(paths)-1], page.Bytes(), 0o600))
	}
	looked := 0
	err := browser.Run(t.Context(), browser.Script{
		Name: "view.mjs", Env: []string{"COLOD_PAGES=" + strings.Join(paths, "\n")},
		Answers: browser.Answers{"seen": func(what string) (string, error) {
			var seen struct {
				Name                                  string
				Details, Marks, Causes, Bars, Scripts int
				Phone                                 bool // it can be read there
			}
			if err := json.Unmarshal([]byte(what), &seen); err != nil {
				return "", err
			}
			looked++
			t.Logf("Chromium shows %+v", seen)
			n := min(len(Summarize(slices.Values(pages[seen.Name]), time.Time{}, time.Time{}).Causes), mostCauses)
			if seen.Scripts != 0 || seen.Bars == 0 || seen.Marks == 0 || seen.Causes != n || seen.Details < n || !seen.Phone {
				t.Errorf("of %d causes Chromium shows %+v", n, seen)
			}
			return "", nil
		}},
	})
	if err != nil || looked != len(pages) {
		t.Errorf("%d pages of %d: %v", looked, len(pages), err)
	}
}
