package report

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"iter"
	"math"
	"net/url"
	"os"
	"slices"
	"strconv"
	"time"
)

// This file reads the reports of divergences from the directory of a Store (store.go). The
// directory has segments, which are files with one checksummed record per report (segment.go). A
// segment's end is torn if its last record was written only in part.

// Filter chooses reports. A zero value of a field excludes nothing.
type Filter struct {
	Since, Until time.Time
	Number       uint64 // only this one
	Last         int    // only the newest so many
}

// admits says whether f lets r through, as far as that follows from r alone.
func (f *Filter) admits(r *Report) bool {
	return (f.Number == 0 || r.Number == f.Number) && !r.Time.Before(f.Since) && (f.Until.IsZero() || r.Time.Before(f.Until))
}

// Read calls fn with the reports in dir that f admits, oldest first. A torn end is passed over;
// skipped counts the records that are not reports of a version known here. A directory that is not
// there has no reports.
func Read(dir string, f Filter, fn func(*Report) error) (skipped int, err error) {
	if f.Last > 0 {
		return readLast(dir, f, fn)
	}
	return readFrom(dir, 0, f, fn)
}

// readFrom is Read without Filter.Last, from the report with a number on.
func readFrom(dir string, first uint64, f Filter, fn func(*Report) error) (skipped int, err error) {
	for file, err := range segmentsIn(dir).Files(max(first, f.Number)) {
		if err != nil {
			return skipped, unreadable(err)
		}
		_, err = scanSegment(file, func(body []byte) error {
			if f.isOutside(body) {
				return nil
			}
			r := decode(body)
			switch {
			case r == nil:
				skipped++
			case f.Number > 0 && r.Number > f.Number:
				return errEnough
			case r.Number >= first && f.admits(r):
				return fn(r)
			}
			return nil
		})
		if errors.Is(err, errEnough) {
			break
		}
		if err != nil {
			return skipped, err
		}
	}
	return skipped, nil
}

// errEnough ends a scan when nothing that follows is wanted.
var errEnough = errors.New("enough")

// mostKept bounds the reports that a reader has in memory. More are read twice.
const mostKept = 500

// readLast is Read for the newest reports. The web page asks for them every few seconds: no older
// file than needed is read, and no older record decoded.
func readLast(dir string, f Filter, fn func(*Report) error) (skipped int, err error) {
	var last []*Report // newest first
	found, oldest := 0, uint64(0)
	for file, err := range segmentsIn(dir).Newest() {
		if err != nil {
			return skipped, unreadable(err)
		}
		for body, err := range readBackward(file) {
			if err != nil {
				return skipped, err
			}
			if f.isOutside(body) {
				continue
			}
			switch r := decode(body); {
			case r == nil:
				skipped++
			case f.admits(r):
				if found, oldest = found+1, r.Number; found <= mostKept {
					last = append(last, r)
				}
			}
			if found == f.Last {
				break
			}
		}
		if found == f.Last {
			break
		}
	}
	if found > mostKept {
		newest := last[0].Number
		_, err := readFrom(dir, oldest, f, func(r *Report) error {
			if r.Number > newest { // written meanwhile
				return errEnough
			}
			return fn(r)
		})
		return skipped, err
	}
	for _, r := range slices.Backward(last) {
		if err := fn(r); err != nil {
			return skipped, err
		}
	}
	return skipped, nil
}

// readBackward returns the bodies of a file's whole records, newest first. Each is valid until the
// next one. A file has megabytes, so only the records' places are kept in memory.
func readBackward(file io.ReaderAt) iter.Seq2[[]byte, error] {
	return func(yield func([]byte, error) bool) {
		from := func(start int64) io.Reader { return io.NewSectionReader(file, start, math.MaxInt64-start) }
		var starts []int64
		next := int64(len(segmentMagic))
		_, err := scanSegment(from(0), func(body []byte) error {
			starts, next = append(starts, next), next+int64(recordHead+len(body))
			return nil
		})
		if err != nil {
			yield(nil, err)
			return
		}
		var body []byte
		for _, start := range slices.Backward(starts) {
			if body, err = readRecord(from(start), body); errors.Is(err, io.EOF) || errors.Is(err, errTorn) {
				continue // the writer has cut off a write that failed
			}
			if !yield(body, err) || err != nil {
				return
			}
		}
	}
}

// recordStart is how Store.Append begins each record's body. The number follows, and then the time.
var recordStart = fmt.Appendf(nil, `{"version":%d,"number":`, Version)

// isOutside reports whether the beginning of a record shows that its report is before the wanted
// number, or not in the wanted time. That spares decoding it. Any other record must be decoded.
func (f *Filter) isOutside(body []byte) bool {
	rest, ok := bytes.CutPrefix(body, recordStart)
	if !ok {
		return false
	}
	digits, rest, _ := bytes.Cut(rest, []byte(`,"time":"`))
	stamp, _, _ := bytes.Cut(rest, []byte(`"`))
	var r Report
	var err error
	if r.Number, err = strconv.ParseUint(string(digits), 10, 64); err != nil || r.Time.UnmarshalText(stamp) != nil {
		return false
	}
	isPastNumber := f.Number > 0 && r.Number > f.Number // that record ends the scan
	return !isPastNumber && !f.admits(&r)
}

// decode is the report in a record, nil if it has a version that is not known here.
func decode(body []byte) *Report {
	r := new(Report)
	if json.Unmarshal(body, r) != nil || r.Version != Version {
		return nil
	}
	return r
}

// unreadable is the error of a directory that cannot be read, nil if it is not there.
func unreadable(err error) error {
	if errors.Is(err, os.ErrNotExist) {
		return nil
	}
	return fmt.Errorf("read reports: %w", err)
}

// FormatQuery returns the filter as the API takes it.
func (f Filter) FormatQuery() string {
	q := url.Values{}
	if !f.Since.IsZero() {
		q.Set("since", f.Since.Format(time.RFC3339Nano))
	}
	if !f.Until.IsZero() {
		q.Set("until", f.Until.Format(time.RFC3339Nano))
	}
	if f.Number > 0 {
		q.Set("number", strconv.FormatUint(f.Number, 10))
	}
	if f.Last > 0 {
		q.Set("last", strconv.Itoa(f.Last))
	}
	return q.Encode()
}
