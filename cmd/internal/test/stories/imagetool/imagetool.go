// Package imagetool turns a test binary into a stand-in for qemu-img, which passes its arguments to
// a unix socket and prints the answer. Starts of the real program would be most of a story's cost.
//
// colod starts qemu-img through its own executable (see package sandbox). This package imports
// next to nothing, so Go initializes it before that one, and before everything that takes time.
package imagetool

import (
	"io"
	"os"
	"strings"
	"syscall"
)

// Socket is the environment variable that names the socket. Without it, the real qemu-img runs.
const Socket = "COLOD_STORY_IMAGETOOL"

// Failed begins an answer that is an error.
const Failed = "!"

func init() {
	socket := os.Getenv(Socket)
	if socket == "" || len(os.Args) < 4 || !strings.HasSuffix(os.Args[2], "/qemu-img") {
		return
	}
	answer, err := ask(socket, strings.Join(os.Args[3:], "\x00")+"\n")
	if err != nil {
		answer = Failed + err.Error()
	}
	if why, failed := strings.CutPrefix(answer, Failed); failed {
		os.Stderr.WriteString(why)
		syscall.Exit(1)
	}
	os.Stdout.WriteString(answer)
	syscall.Exit(0) // os.Exit waits a second under the race detector
}

func ask(socket, request string) (string, error) {
	fd, err := syscall.Socket(syscall.AF_UNIX, syscall.SOCK_STREAM, 0)
	if err == nil {
		err = syscall.Connect(fd, &syscall.SockaddrUnix{Name: socket})
	}
	if err != nil {
		return "", err
	}
	conn := os.NewFile(uintptr(fd), socket)
	if _, err := conn.WriteString(request); err != nil {
		return "", err
	}
	answer, err := io.ReadAll(conn)
	return string(answer), err
}
