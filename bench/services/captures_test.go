package services

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"
)

// TestDrawIsEven: a service with few reports gives all of them, and the others share the rest.
func TestDrawIsEven(t *testing.T) {
	second := func(n int) time.Time { return time.Unix(int64(n), 0).UTC() }
	periods := []period{{"few", second(0), second(3)}, {"many", second(10), second(50)}, {"more", second(50), second(100)}}
	var reports string
	for n := 1; n < 100; n++ {
		reports += fmt.Sprintf(`{"number":%d,"time":%q}`+"\n", n, second(n).Format(time.RFC3339))
	}
	drawn, err := drawReports(reports, periods, 20)
	if err != nil {
		t.Fatal(err)
	}
	for service, want := range map[string]int{"few": 2, "many": 9, "more": 9} {
		if got := strings.Count(strings.Join(drawn, " "), service); got != want {
			t.Errorf("%d of %s, want %d: %q", got, service, want, drawn)
		}
	}
	if again, _ := drawReports(reports, periods, 20); !slices.Equal(again, drawn) {
		t.Errorf("drew %q, then %q", drawn, again)
	}
	if slices.Sort(drawn); len(slices.Compact(drawn)) != 20 {
		t.Errorf("a report was drawn twice: %q", drawn)
	}
}
