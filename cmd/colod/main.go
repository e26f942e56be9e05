// Command colod keeps a virtual machine in service when its host dies: it
// runs the daemon of a host, and is the operator's tool for it.
package main

import (
	"os"

	"colod/cmd/internal/cli"
)

// version is set by the build (-ldflags "-X main.version=...").
var version = ""

func main() {
	os.Exit(cli.Main(version))
}
