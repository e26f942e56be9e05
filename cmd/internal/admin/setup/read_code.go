package setup

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"unsafe"
)

// ReadCode reads the secret code with which a machine joins the site (code.go) from an argument,
// where "-" stands for a line of standard input. Every user of the machine can read arguments, so a
// code among them is overwritten there.
func ReadCode(arg string, in *bufio.Reader) (Code, error) {
	if arg == "-" {
		line, err := in.ReadString('\n')
		if err != nil && !errors.Is(err, io.EOF) {
			return Code{}, fmt.Errorf("read the code: %w", err)
		}
		return ParseCode(strings.TrimPrefix(line, "\ufeff"))
	}
	defer hideArgument(arg)
	return ParseCode(strings.Clone(arg))
}

// hideArgument overwrites the secret part of a code in /proc/PID/cmdline. On Linux the strings of
// os.Args are that memory itself (runtime.goargs).
func hideArgument(code string) {
	for _, arg := range os.Args {
		if _, secret, _ := strings.Cut(arg, "/"); secret != "" && unsafe.StringData(arg) == unsafe.StringData(code) {
			copy(unsafe.Slice(unsafe.StringData(secret), len(secret)), strings.Repeat("x", len(secret)))
		}
	}
}
