package usertext

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"
)

func TestParseSize(t *testing.T) {
	for want, texts := range map[uint64][]string{
		8 << 30:    {"8G", "8g", "8GB", "8gb", "8 GiB", "8Gi", "8Gib", " 8\u00a0GB ", "8192M", "08G", "8.0G", "8 GByte", "8589934592B"},
		1536 << 20: {"1.5G", "1.50 GB", "1.5000G"},
		1127 << 20: {"1.1G"},
		512 << 20:  {".5G", "0.500G"},
		5 << 20:    {"5m"},
		0:          {"0", "0M"},
	} {
		for _, text := range texts {
			if got, err := ParseSize(text); err != nil || got != want {
				t.Errorf("%q: %d, %v; want %d", text, got, err, want)
			}
		}
	}
	for text, want := range map[string]string{
		"1,5G": "1.5G for the fraction, or 15G", "1,500M": "1.5M for the fraction, or 1500M", "1.500M": "1.5M for the fraction, or 1500M",
		"1.125G": "1.1250G for the fraction, or 1125G", "4096": "4096M or 4096G", "100Mb": "bytes or bits", "+10G": "relative",
		"1000B": "whole number of KiB", "1.3K": "whole number of KiB",
		"": "not a size", "G": "not a size", "-1G": "not a size", "1.2.3G": "not a size", "1,000,000K": "not a size", "1e3M": "not a size",
		"100Mbit": "not a size", "9999999999T": "not a size", "1 0G": "not a size", "8G B": "not a size",
	} {
		if got, err := ParseSize(text); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: %d, %v; want %q", text, got, err, want)
		}
	}
}

func TestParseDuration(t *testing.T) {
	for want, texts := range map[time.Duration][]string{
		100 * time.Millisecond: {"100ms", "100 ms", "100MS", "0.1 s", "100 msec", "100000 µs"},
		5 * time.Minute:        {"5m", "5 m", "5min", "5 Minutes", "300 s", "+5m"},
		90 * time.Minute:       {"1h30m", "1h 30min", "1.5H", "1 hour 30 minutes"},
		168 * time.Hour:        {"7d", "7 days", "1w", "6d24h", "6.5d 12h"},
		0:                      {"0", "0 s"},
	} {
		for _, text := range texts {
			if got, err := ParseDuration(text); err != nil || got != want {
				t.Errorf("%q: %v, %v; want %v", text, got, err, want)
			}
		}
	}
	for text, want := range map[string]string{
		"30": "30ms, 30s or 30min", "5M": "minutes or months", "1H30M": "write 1H30min", "1:30": "1h30m or 1m30s", "1,5h": "1.5h for the fraction, or 15h",
		"": "not a duration", "1h30": "not a duration", "1 month": "not a duration", "999999w": "not a duration", "d": "not a duration",
		"-7d": "not a duration", "1.2.3d": "not a duration", "15000w 15000d": "not a duration",
	} {
		if got, err := ParseDuration(text); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: %v, %v; want %q", text, got, err, want)
		}
	}
}

// TestAnySpelling: the case of a unit, its long form and a space before it change no value.
func TestAnySpelling(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 2))
	pick := func(all ...string) string { return all[r.IntN(len(all))] }
	for range 2000 {
		n, power := r.Uint64N(1<<20), 1+r.IntN(4)
		unit := "KMGT"[power-1:power] + pick("", "B", "iB", "i")
		text := fmt.Sprint(n, pick("", " "), pick(unit, strings.ToLower(unit), strings.ToUpper(unit)))
		if got, err := ParseSize(text); err != nil || got != n<<(10*power) {
			t.Fatalf("%q: %d, %v", text, got, err)
		}
		days, minutes, ms := r.Int64N(1000), r.Int64N(1000), r.Int64N(1000)
		text = fmt.Sprint(days, pick("d", " D ", " days "), minutes, pick("m", "min ", " MINUTES "), ms, pick("ms", " ms", " msec"))
		if got, err := ParseDuration(text); err != nil || got.Milliseconds() != (days*1440+minutes)*60_000+ms {
			t.Fatalf("%q: %v, %v", text, got, err)
		}
	}
}

func TestLists(t *testing.T) {
	if got := SplitList(`a@x, "Doe, J" <j@x>,b@x,`); !slices.Equal(got, []string{"a@x", `"Doe, J" <j@x>`, "b@x"}) {
		t.Errorf("%q", got)
	}
	if got := SplitPaths("/a.iso, /Windows 11, German.iso,/c,d.iso"); !slices.Equal(got, []string{"/a.iso", "/Windows 11, German.iso", "/c,d.iso"}) {
		t.Errorf("%q", got)
	}
}

// FuzzValues: a value is read again from its plain spelling, what package time reads keeps its
// meaning, and each error has a cure.
func FuzzValues(f *testing.F) {
	for _, seed := range []string{"1.5 GiB", "1,500M", "+10G", "1h 30min", "7d", "1:30", `a, "b,c"`, "/a,/b"} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, text string) {
		size, sizeErr := ParseSize(text)
		if again, err := ParseSize(fmt.Sprint(size>>10, "K")); err != nil || again != size {
			t.Errorf("%q is %d, and then %d, %v", text, size, again, err)
		}
		d, durationErr := ParseDuration(text)
		if old, err := time.ParseDuration(text); err == nil && old != d || d < 0 && !strings.Contains(text, "-") {
			t.Errorf("%q is %v, and was %v", text, d, old)
		}
		_, boolErr := ParseBool(text)
		for _, err := range []error{sizeErr, durationErr, boolErr} {
			if err != nil && !strings.Contains(err.Error(), "; write ") {
				t.Errorf("no cure: %v", err)
			}
		}
		if slices.Contains(SplitList(text), "") || len(SplitPaths(text)) == 0 {
			t.Errorf("items of %q: %q, %q", text, SplitList(text), SplitPaths(text))
		}
	})
}
