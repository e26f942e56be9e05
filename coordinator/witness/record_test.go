package witness

import (
	"errors"
	"fmt"
	"hash/crc32"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"colod/internal/test/must"
)

// storedRecord is rec(7, "a", "b") as witnesses hold it.
const storedRecord = `{"pair":"p","generation":7,"speaker":"a","standby":"b","ended":false,"reason":"test"}`

// frameRecord returns a record file with a correct checksum.
func frameRecord(body string) []byte {
	text := "colod-record-1\n" + body + "\n"
	return fmt.Appendf(nil, "%scrc32 %08x\n", text, crc32.ChecksumIEEE([]byte(text)))
}

func TestUnknownFieldsAreIgnored(t *testing.T) {
	f, dir := open(t)
	path := filepath.Join(dir, "p.record")
	must.OK(t, os.WriteFile(path, frameRecord(strings.Replace(storedRecord, "}", `,"added":{"x":[1]}}`, 1)), 0o600))
	if got, err := f.Get(t.Context(), "p"); err != nil || got != rec(7, "a", "b") {
		t.Fatalf("read %v: %v", got, err)
	}
	if got, err := f.Swap(t.Context(), rec(6, "a", ""), rec(7, "a", "")); !errors.Is(err, ErrLost) || got != rec(7, "a", "b") {
		t.Errorf("a swap of an outdated record finds %v: %v", got, err)
	}
	_, err := f.Swap(t.Context(), rec(7, "a", "b"), rec(8, "b", ""))
	must.OK(t, err)
	want := frameRecord(`{"pair":"p","generation":8,"speaker":"b","standby":"","ended":false,"reason":"test"}`)
	if got, err := os.ReadFile(path); err != nil || string(got) != string(want) {
		t.Errorf("the swap has written %q, want %q: %v", got, want, err)
	}
}

func TestDamagedFieldsAreRefused(t *testing.T) {
	for name, body := range map[string]string{
		"misspelled":    strings.Replace(storedRecord, `"standby"`, `"stanby"`, 1),
		"in other case": strings.Replace(storedRecord, `"standby"`, `"Standby"`, 1),
		"missing":       strings.Replace(storedRecord, `"ended":false,`, "", 1),
		"null":          strings.Replace(storedRecord, `"b"`, "null", 1),
		"repeated":      strings.Replace(storedRecord, "}", `,"standby":""}`, 1),
		"of other type": strings.Replace(storedRecord, "7", `"7"`, 1),
		"followed":      storedRecord + "{}",
	} {
		if r, why := decode(frameRecord(body), "p"); why == "" {
			t.Errorf("%s: %s is read as %v", name, body, r)
		}
	}
}
