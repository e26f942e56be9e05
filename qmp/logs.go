package qmp

import (
	"bufio"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"colod/internal/util/lazyre"
)

// What a VM writes to its serial port lands in a file of the host, usually in memory (/run): a VM
// that never stops printing must not fill that file system.
const (
	maxLog       = 8 << 20 // bytes that each file may have when it is checked
	keptLog      = 1 << 20 // bytes that are kept of a file that is emptied
	logInterval  = 10 * time.Second
	logTailBytes = 1024
)

// LogBefore is the name of the file that holds the end of what a log held when it was emptied last.
func LogBefore(path string) string { return path + ".1" }

// boundLogs empties QEMU's log files when they have grown too long, until stop is closed. QEMU
// appends, so it continues at the new end. The end of what was there is kept.
func boundLogs(stop <-chan struct{}, every time.Duration, limit int64, paths ...string) {
	t := time.NewTicker(every)
	defer t.Stop()
	for {
		select {
		case <-stop:
			return
		case <-t.C:
		}
		for _, p := range paths {
			if st, err := os.Stat(p); err == nil && st.Mode().IsRegular() && st.Size() > limit {
				_ = keepEnd(p, st.Size()) // the log is bounded even if this fails
				_ = os.Truncate(p, 0)     // tried again at the next look
			}
		}
	}
}

// keepEnd copies the end of a log before it is emptied.
func keepEnd(path string, size int64) error {
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	defer f.Close()
	b, err := io.ReadAll(io.NewSectionReader(f, max(0, size-keptLog), keptLog))
	if err != nil {
		return err
	}
	return os.WriteFile(LogBefore(path), b, 0o600)
}

func (v *QEMU) logFiles() []string {
	if v.cfg.RunDir == "" || v.reg.Accel == "" {
		return nil // another program has started QEMU, and its log may have more than QEMU's messages
	}
	return []string{v.reg.Log, filepath.Join(v.cfg.RunDir, FileConsole)}
}

// logTail returns the end of QEMU's messages in one line, without the command line we put on top.
func logTail(path string) string {
	f, err := os.Open(path)
	if err != nil {
		return ""
	}
	defer f.Close()
	st, err := f.Stat()
	if err != nil {
		return ""
	}
	var begin int64 // the end of the command line, which may be longer than the tail
	if first, _ := bufio.NewReader(f).ReadString('\n'); strings.HasPrefix(first, cmdPrefix) {
		begin = int64(len(first))
	}
	off := max(begin, st.Size()-logTailBytes)
	b, err := io.ReadAll(io.NewSectionReader(f, off, logTailBytes))
	if err != nil {
		return ""
	}
	lines := strings.Split(strings.TrimSpace(string(b)), "\n")
	if off > begin && len(lines) > 1 {
		lines = lines[1:] // the first line is cut in the middle
	}
	lines = slices.DeleteFunc(lines, func(l string) bool {
		// The second message is about each backup, whose clusters are as large as the default that
		// it names.
		return strings.Contains(l, "info: QEMU waiting for connection on") || strings.Contains(l, "warning: The target block device doesn't provide information")
	})
	return secret().ReplaceAllString(strings.Join(lines, "; "), "$1=***")
}

// secret finds values that are passwords or keys, in arguments that QEMU repeats in its messages.
var secret = lazyre.New(`(?i)\b(data|password|passwd)=("[^"]*"|[^,;\s]*)`)
