package main

import (
	_ "embed"
	"io"

	"github.com/spf13/cobra"
)

// notices are those of all linked modules. deploy/witness.sh puts them in the file's place.
//
//go:embed notices.txt
var notices string

func (w *invocation) licensesCommand() *cobra.Command {
	return &cobra.Command{
		Use:     "licenses",
		Aliases: []string{"licences"},
		Short:   "Print the licences of etcd and the other modules in this program",
		Args:    cobra.NoArgs,
		RunE: func(*cobra.Command, []string) error {
			_, err := io.WriteString(w.out, notices)
			return err
		},
	}
}
