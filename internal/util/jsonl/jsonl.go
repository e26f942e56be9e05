// Package jsonl reads JSON lines: one record per line, in files and in answers of the API.
package jsonl

import (
	"bufio"
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"iter"
)

// LineError is a line that holds no record. The lines after it can be read.
type LineError struct {
	Line int // counted from 1
	Err  error
}

func (e *LineError) Error() string { return fmt.Sprintf("line %d: %v", e.Line, e.Err) }
func (e *LineError) Unwrap() error { return e.Err }

// Read returns the records in r. A line may have up to most bytes, its end included. A line without
// a record gives a [LineError]: it is no JSON, it is too long, or it was cut off by a crash. Every
// other error is one of reading r and ends the records.
func Read[T any](r io.Reader, most int) iter.Seq2[T, error] {
	return func(yield func(T, error) bool) {
		in := bufio.NewReaderSize(r, most)
		for n := 1; ; n++ {
			line, err := in.ReadSlice('\n')
			long := errors.Is(err, bufio.ErrBufferFull)
			for errors.Is(err, bufio.ErrBufferFull) {
				_, err = in.ReadSlice('\n')
			}
			if err != nil && err != io.EOF {
				yield(*new(T), err)
				return
			}
			if long || len(bytes.TrimSpace(line)) > 0 {
				var v T
				var bad error
				if long {
					bad = fmt.Errorf("it is longer than %d bytes", most)
				} else {
					bad = json.Unmarshal(line, &v)
				}
				if bad != nil {
					v, bad = *new(T), &LineError{n, bad}
				}
				if !yield(v, bad) {
					return
				}
			}
			if err != nil {
				return
			}
		}
	}
}

// Whole returns the records in a file that a crash or a person may have damaged: lines without a
// record are left out.
func Whole[T any](r io.Reader, most int) iter.Seq2[T, error] {
	return func(yield func(T, error) bool) {
		for v, err := range Read[T](r, most) {
			if _, bad := errors.AsType[*LineError](err); !bad && !yield(v, err) {
				return
			}
		}
	}
}
