package api

import "errors"

// Codes of errors on which a client acts. Most errors have none.
const (
	CodeTemporary = "temporary" // the same request may succeed later
	CodeNoDisks   = "no_disks"  // the VM has no disks that colod replicates
)

type codedError struct {
	error
	code string
}

func (e *codedError) Unwrap() error { return e.error }

// WithCode returns err with a code that [CodeOf] finds. Its text stays the same.
func WithCode(code string, err error) error {
	if code == "" {
		return err
	}
	return &codedError{err, code}
}

// CodeOf returns the code of err or of an error that it wraps, or "" if there is none.
func CodeOf(err error) string {
	if coded := new(codedError); errors.As(err, &coded) {
		return coded.code
	}
	return ""
}
