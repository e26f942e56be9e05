// This program reads the colod.yaml that its argument names, and prints each VM's memory.
package main

import (
	"fmt"
	"log"
	"os"

	"colod/coordinator/config"
)

func main() {
	if len(os.Args) != 2 {
		log.Fatal("usage: config FILE")
	}
	cfg, err := config.Load(os.Args[1])
	if err != nil {
		log.Fatal(err)
	}
	for _, vm := range cfg.Pairs {
		fmt.Println(vm.Name, vm.VM.Memory)
	}
}
