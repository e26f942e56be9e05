package report

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/url"
	"os"
	"slices"
	"strconv"
	"time"
)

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
		bodies, err := bodiesOf(file)
		if err != nil {
			return skipped, err
		}
		for i := len(bodies) - 1; i >= 0 && found < f.Last; i-- {
			switch r := decode(bodies[i]); {
			case r == nil:
				skipped++
			case f.admits(r):
				if found, oldest = found+1, r.Number; found <= mostKept {
					last = append(last, r)
				}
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

// bodiesOf are the whole records of a file, which all lie in one piece of memory.
func bodiesOf(file io.Reader) (bodies [][]byte, err error) {
	var all []byte
	var ends []int
	_, err = scanSegment(file, func(body []byte) error {
		all = append(all, body...)
		ends = append(ends, len(all))
		return nil
	})
	from := 0
	for _, end := range ends {
		bodies = append(bodies, all[from:end])
		from = end
	}
	return bodies, err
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
