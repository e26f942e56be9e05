// Package statefile keeps small values on disk that must survive a crash of
// the program or of the host.
//
// A file is replaced as a whole: written beside the old one, synced, renamed, and its directory
// synced. After a crash at any moment there is the old value or the new one. A file that is torn,
// was edited or belongs to something else is recognised by its first line and its checksum, and is
// refused.
package statefile

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"

	"colod/internal/util/atomicfile"
)

// MaxSize bounds a file, in bytes.
const MaxSize = 1 << 20

// ErrUnusable is the cause of every refusal of a file's content.
var ErrUnusable = errors.New("file cannot be used")

// Write replaces the file by v as JSON. kind is the first line of the file: one word that
// distinguishes it from other files, with a version. Directories are made as needed, for their
// owner only.
func Write(path, kind string, v any) error { return write(path, kind, v, 1, Replace) }

// Renew is Write for a value of which only the last fields change, and often. It overwrites the
// file's last sector if nothing else differs, which needs no commit of the file system's journal.
func Renew(path, kind string, v any) error { return write(path, kind, v, sector, overwriteEnd) }

// sector is what a disk writes wholly or not at all when it loses power.
const sector = 512

// overwriteEnd stores data, whose length is a multiple of sector. If only the last sector differs
// from the file, it overwrites that sector. Otherwise it replaces the file.
func overwriteEnd(path string, data []byte) error {
	end := len(data) - sector
	if old, err := os.ReadFile(path); err != nil || len(old) != len(data) || !bytes.Equal(old[:end], data[:end]) {
		return Replace(path, data)
	}
	f, err := os.OpenFile(path, os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	defer f.Close()
	if _, err := f.WriteAt(data[end:], int64(end)); err != nil {
		return err
	}
	return syscall.Fdatasync(int(f.Fd()))
}

// write makes the file's length a multiple of unit, by spaces before the value.
func write(path, kind string, v any, unit int, store func(string, []byte) error) error {
	body, err := json.Marshal(v)
	if err != nil {
		return fmt.Errorf("write %s: %w", path, err)
	}
	length := len(kind) + len(body) + len("\n\ncrc32 01234567\n")
	var b bytes.Buffer
	fmt.Fprintf(&b, "%s\n%s%s\n", kind, strings.Repeat(" ", (unit-length%unit)%unit), body)
	fmt.Fprintf(&b, "crc32 %08x\n", crc32.ChecksumIEEE(b.Bytes()))
	if b.Len() > MaxSize {
		return fmt.Errorf("write %s: %d bytes, at most %d allowed", path, b.Len(), MaxSize)
	}
	if err := store(path, b.Bytes()); err != nil {
		return fmt.Errorf("write %s: %w", path, err)
	}
	return nil
}

// Replace replaces a file as a whole by data: after a crash at any moment there is the old content
// or the new one. Directories are made as needed, for their owner only.
func Replace(path string, data []byte) error {
	if err := atomicfile.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		return err
	}
	return atomicfile.Replace(path, data)
}

// Read reads the file into v. The error is fs.ErrNotExist if there is none,
// and ErrUnusable with the reason if it cannot be trusted.
func Read(path, kind string, v any) error {
	f, err := os.Open(path)
	if err != nil {
		return fmt.Errorf("read state: %w", err)
	}
	defer f.Close()
	data, err := io.ReadAll(io.LimitReader(f, MaxSize+1))
	if err != nil {
		return fmt.Errorf("read state: %w", err)
	}
	if why := decode(data, kind, v); why != "" {
		return fmt.Errorf("read state: %w: %s: %s", ErrUnusable, path, why)
	}
	return nil
}

// decode returns why data is not what Write wrote, "" if it is.
func decode(data []byte, kind string, v any) string {
	if len(data) > MaxSize {
		return fmt.Sprintf("it is larger than %d bytes", MaxSize)
	}
	first, _, _ := strings.Cut(string(data), "\n")
	if first != kind {
		if len(first) > 40 {
			first = first[:40] + "..."
		}
		return fmt.Sprintf("it begins with %q, not with %q: it is something else, or of another version of colod", first, kind)
	}
	lines := strings.Split(string(data), "\n")
	if len(lines) != 4 || lines[3] != "" {
		return "it is truncated, or has data after its end"
	}
	if want := fmt.Sprintf("crc32 %08x", crc32.ChecksumIEEE([]byte(lines[0]+"\n"+lines[1]+"\n"))); lines[2] != want {
		return "its checksum is wrong: it is torn or was edited"
	}
	if err := json.Unmarshal([]byte(lines[1]), v); err != nil {
		return "its content is not what is expected: " + err.Error()
	}
	return ""
}

// Remove removes the file, so that it stays removed after a crash. A missing file is no error.
func Remove(path string) error {
	if err := os.Remove(path); err != nil {
		if errors.Is(err, fs.ErrNotExist) {
			return nil
		}
		return fmt.Errorf("remove state: %w", err)
	}
	if err := atomicfile.SyncDir(filepath.Dir(path)); err != nil {
		return fmt.Errorf("remove state: %w", err)
	}
	return nil
}
