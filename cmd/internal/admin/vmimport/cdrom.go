package vmimport

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"

	"colod/coordinator/host/preflight"
	"colod/internal/util/realpath"
	"colod/qmp"
)

// refuseCD turns the result of preflight's check of a CD into an error, or nil.
func refuseCD(what, cure string) error {
	if what == "" {
		return nil
	}
	return errors.New(what + "; " + cure)
}

// KeepCD returns the path at which all VMs may read a CD image. It copies one that is outside dir.
func KeepCD(ctx context.Context, file, dir string, progress Progress) (string, error) {
	path, err := filepath.Abs(file)
	if err != nil {
		return "", err
	}
	if _, err := qmp.CDROMSize(path); err != nil {
		return "", errors.New(err.(*qmp.HostFileError).What)
	}
	if err := refuseCD(preflight.CheckCD(path)); err != nil {
		return "", err
	}
	if realpath.IsWithin(realpath.Resolve(path), realpath.Resolve(dir)) {
		return path, nil
	}
	d := Disk{Source: path, Format: "raw", Path: filepath.Join(dir, filepath.Base(path))}
	d.Size, _ = qmp.CDROMSize(path)
	c, err := copyAs(ctx, "raw", d.image(), d.Path, func(share float64) { progress(d, share) })
	if errors.As(err, new(*ExistsError)) {
		may := d.image().reading()
		may.Read = append(may.Read, d.Path)
		if _, err := run(ctx, nil, may, "compare", "-f", "raw", "-F", "raw", path, d.Path); err != nil {
			return "", fmt.Errorf("%s exists with other content: rename your file", d.Path)
		}
		return d.Path, nil
	}
	if err != nil {
		return "", err
	}
	defer c.file.Close()
	if err := c.keep(); err != nil {
		return "", errors.Join(err, c.drop())
	}
	return d.Path, nil
}
