package image

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"

	"colod/internal/util/atomicfile"
)

// CacheDir returns the directory of everything the lab downloads or builds:
// $XDG_CACHE_HOME/colod, or ~/.cache/colod. It is created.
func CacheDir() (string, error) {
	base, err := os.UserCacheDir()
	if err != nil {
		base = filepath.Join(os.TempDir(), fmt.Sprintf("cache-%d", os.Getuid()))
	}
	dir := filepath.Join(base, "colod")
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return "", fmt.Errorf("create cache directory: %w (set XDG_CACHE_HOME to a place you can write to)", err)
	}
	return dir, nil
}

// osRelease describes this machine's system (os-release(5)).
var osRelease = "/etc/os-release"

// distribution names the system whose packages a VM is made of, such as "debian-trixie". It is
// part of the names in the cache, which outlives an upgrade and may be in a shared home directory.
func distribution() string {
	text, _ := os.ReadFile(osRelease) // os-release(5) has a default for a missing ID
	value := func(key, otherwise string) string {
		if m := regexp.MustCompile(`(?m)^` + key + `=["']?([\w.-]+)`).FindSubmatch(text); m != nil {
			return string(m[1])
		}
		return otherwise
	}
	return value("ID", "linux") + "-" + value("VERSION_CODENAME", value("VERSION_ID", "rolling"))
}

// lock takes an exclusive lock in dir, so that two labs that start at the same
// time build the image once. The returned function gives it back.
func lock(dir string) (func(), error) {
	path := filepath.Join(dir, "lock")
	if err := os.WriteFile(path, nil, 0o644); err != nil {
		return nil, fmt.Errorf("open cache lock: %w", err)
	}
	return atomicfile.Lock(path)
}

// writeFile writes a file so that a reader sees all of it or nothing.
func writeFile(name string, data []byte, perm os.FileMode) error {
	tmp, err := os.CreateTemp(filepath.Dir(name), filepath.Base(name)+".tmp*")
	if err != nil {
		return err
	}
	defer os.Remove(tmp.Name())
	if _, err := tmp.Write(data); err != nil {
		tmp.Close()
		return err
	}
	if err := tmp.Chmod(perm); err != nil {
		tmp.Close()
		return err
	}
	if err := tmp.Close(); err != nil {
		return err
	}
	return os.Rename(tmp.Name(), name)
}
