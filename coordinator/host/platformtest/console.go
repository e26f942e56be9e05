package platformtest

import (
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"

	"colod/qmp"
)

// serial is the serial port of a fake QEMU. It echoes what is typed.
type serial struct {
	in, log *os.File
	ended   chan struct{}
}

func openSerial(dir string) (*serial, error) {
	path := filepath.Join(dir, qmp.FileConsoleIn)
	if err := os.Remove(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	if err := unix.Mkfifo(path, 0o600); err != nil {
		return nil, err
	}
	in, err := os.OpenFile(path, os.O_RDWR|unix.O_NONBLOCK, 0)
	if err != nil {
		return nil, err
	}
	log, err := os.OpenFile(filepath.Join(dir, qmp.FileConsole), os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o600)
	if err != nil {
		in.Close()
		return nil, err
	}
	s := &serial{in, log, make(chan struct{})}
	go func() {
		defer close(s.ended)
		_, _ = io.Copy(log, in) // until it is closed
	}()
	return s, nil
}

func (s *serial) close() {
	s.in.Close()
	<-s.ended
	s.log.Close()
}

// Print makes the VM print text on its serial port.
func (v *QEMU) Print(text string) error {
	_, err := v.serial.log.WriteString(text)
	return err
}
