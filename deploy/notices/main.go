// Command notices writes the licences and notices of all modules that some programs link.
//
//	go run ./deploy/notices [-arch arm64] DIRECTORY...
package main

import (
	"flag"
	"fmt"
	"os"
	"runtime"

	"colod/deploy/internal/licenses"
)

func main() {
	arch := flag.String("arch", runtime.GOARCH, "the processor that the programs are built for")
	flag.Parse()
	if flag.NArg() == 0 {
		fmt.Fprintln(os.Stderr, "usage: notices [-arch ARCH] DIRECTORY...")
		os.Exit(2)
	}
	modules, err := licenses.FindModules(*arch, flag.Args()...)
	if err == nil {
		err = licenses.WriteNotices(os.Stdout, modules)
	}
	if err != nil {
		fmt.Fprintf(os.Stderr, "notices: %v\n", err)
		os.Exit(1)
	}
}
