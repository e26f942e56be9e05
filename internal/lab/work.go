package lab

import (
	"context"
	"fmt"
	"path/filepath"
	"slices"

	"colod/internal/workload/guest"
	"colod/internal/workload/image"
)

// addWork makes the guest start Options.Work when it boots, and gives it the software for that.
func (l *Lab) addWork(ctx context.Context) error {
	if l.state.Work == "" {
		return nil
	}
	i := slices.IndexFunc(guest.Works, func(w guest.Work) bool { return w.Name == l.state.Work })
	if i < 0 {
		return fmt.Errorf("bring lab up: the VM has no work %q", l.state.Work)
	}
	l.state.Append += " colod.work=" + l.state.Work
	if guest.Works[i].Software == "" {
		return nil
	}
	base := l.state.Initrd
	l.state.Initrd = filepath.Join(l.dir, "initrd.img")
	return image.Builder{Progress: l.progress}.Extend(ctx, base, guest.Works[i].Software, l.state.Initrd)
}
