package driver

import (
	"errors"
	"fmt"
	"testing"

	"colod/coordinator/driver/storage/images"
	"colod/coordinator/pair"
	"colod/qmp/disk"
)

func TestLaunchCause(t *testing.T) {
	noRoom := fmt.Errorf("disk 0: %w: %w", disk.ErrImage, disk.ErrCannotKeep)
	precious := fmt.Errorf("%w: %w", images.ErrMustKeep, noRoom)
	for _, c := range []struct {
		err         error
		isSecondary bool
		want        pair.Cause
	}{
		{precious, true, pair.CauseMustKeepImage},
		{noRoom, true, pair.CauseCannotSetAside},
		{fmt.Errorf("launch: %w", disk.ErrImage), false, pair.CauseUnusableImage},
		// such as in a path, or in QEMU's output
		{errors.New(precious.Error()), true, pair.CauseOther},
		{errors.New(precious.Error()), false, pair.CauseOther},
	} {
		if got := findLaunchCause(c.err, c.isSecondary); got != c.want {
			t.Errorf("%v: %q, want %q", c.err, got, c.want)
		}
	}
}

func TestAnswerError(t *testing.T) {
	if err := makeAnswerError(pair.Answer{Err: "no reply", IsResultUnknown: true}); !errors.Is(err, ErrResultUnknown) || err.Error() != "no reply" {
		t.Errorf("an unknown result is %v", err)
	}
	if err := makeAnswerError(pair.Answer{Err: pair.ResultUnknown}); err == nil || errors.Is(err, ErrResultUnknown) {
		t.Errorf("a refusal with the same words is %v", err)
	}
}
