package driver

import (
	"errors"

	"colod/coordinator/driver/storage/images"
	"colod/coordinator/pair"
	"colod/qmp/disk"
)

// This file translates between Go's errors and the causes of the pair machine, whose events and
// actions carry an error only as a sentence. A cause (pair.Cause) is a code beside that sentence,
// so that no decision depends on its words.

// findLaunchCause returns the cause of the error with which QEMU's launch has failed.
func findLaunchCause(err error, isSecondary bool) pair.Cause {
	switch {
	case isSecondary && errors.Is(err, images.ErrMustKeep):
		return pair.CauseMustKeepImage
	case isSecondary && errors.Is(err, disk.ErrCannotKeep):
		return pair.CauseCannotSetAside
	case !isSecondary && errors.Is(err, disk.ErrImage):
		return pair.CauseUnusableImage
	}
	return pair.CauseOther
}

// ErrResultUnknown matches the error of a request that was passed on to another host, if that host
// was lost before it replied.
var ErrResultUnknown = errors.New("the other host has not replied")

// unknownResult is an ErrResultUnknown in the words of the pair machine.
type unknownResult string

func (e unknownResult) Error() string        { return string(e) }
func (e unknownResult) Is(target error) bool { return target == ErrResultUnknown }

// makeAnswerError returns the error of an answer, or nil if the request is fulfilled.
func makeAnswerError(a pair.Answer) error {
	switch {
	case a.Err == "":
		return nil
	case a.IsResultUnknown:
		return unknownResult(a.Err)
	}
	return errors.New(a.Err)
}
