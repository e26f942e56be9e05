// This program prints the causes of a VM's last ten divergences. Its arguments are the daemon's
// socket, such as /run/colod/api.sock, and the VM's name.
package main

import (
	"context"
	"fmt"
	"log"
	"os"

	"colod/coordinator/api"
)

func main() {
	if len(os.Args) != 3 {
		log.Fatal("usage: api SOCKET VM")
	}
	client := api.NewClient(os.Args[1])
	err := client.Reports(context.Background(), os.Args[2], api.ReportFilter{Last: 10}, func(r *api.Report) error {
		_, err := fmt.Println(r.Time, r.Cause.Title)
		return err
	})
	if err != nil {
		log.Fatal(err)
	}
}
