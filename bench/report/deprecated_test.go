package report

import (
	"math"
	"strings"
	"testing"

	"colod/internal/test/must"
)

func TestDeprecatedFit(t *testing.T) {
	a, b, r2, ok := Fit([]Point{{X: 0, Y: 7}, {X: 1, Y: 3}, {X: 2, Y: 12}, {X: 4, Y: 48}})
	if !ok || math.Abs(a-3)+math.Abs(b-2)+math.Abs(r2-1) > 1e-9 {
		t.Errorf("3 x^2 is fitted as %g x^%g with r² %g, ok %t", a, b, r2, ok)
	}
	if a, _, _, ok := Fit([]Point{{X: 1, Y: 3}}); ok || a != 0 {
		t.Errorf("one point is fitted with the factor %g, ok %t", a, ok)
	}
}

func TestDeprecatedHTML(t *testing.T) {
	var page strings.Builder
	must.OK(t, HTML(&page, []*Result{sample()}))
	for _, want := range []string{
		"<h3>up: bulk upload &amp; &lt;more&gt;</h3>", "<th>colod</th>", "<td>throughput, Gbit/s</td>", "data:image/svg+xml;base64,",
	} {
		if !strings.Contains(page.String(), want) {
			t.Errorf("the page lacks %q", want)
		}
	}
}
