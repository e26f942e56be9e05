package cli

import (
	"context"
	"errors"
	"fmt"
	"os"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"colod/coordinator/client"
	"colod/internal/util/atomicfile"
	"colod/internal/util/termsafe"
	"colod/internal/util/usertext"
)

func (c *cli) recordCommand() *cobra.Command {
	var path, card string
	var length time.Duration
	cmd := &cobra.Command{
		Use:   "record [VM] -o FILE",
		Short: "Record the output of both copies of a VM, for colod replay",
		Long: `Record writes what the comparison of a protected VM receives and decides: frames of the primary,
descriptions of the secondary's frames, clients' frames, and bytes where the two differ. Run it on
the primary's host. colod replay runs the recording again, also with other tolerances.

The file contains the VM's traffic. Keep it as secret as that.`,
		Example: `  colod record web1 -o web1.rec --for 10s`,
		Args:    rangeArgs(0, 1),
		RunE: func(cmd *cobra.Command, args []string) error {
			if path == "" {
				return usageError(errors.New("name a file with -o"))
			}
			if length <= 0 || length > time.Hour {
				return usageError(errors.New("--for must be more than 0 and at most 1h"))
			}
			ctx, cancel := context.WithTimeout(cmd.Context(), length+time.Minute)
			defer cancel()
			name, err := c.answeringVM(ctx, args)
			if err != nil {
				return err
			}
			out, err := openRecording(path)
			if err != nil {
				return fmt.Errorf("record: %w", err)
			}
			n, err := c.client().Record(ctx, name, card, length, out)
			if n > 0 && errors.Is(err, context.Canceled) { // colod replay reads it up to there
				err = nil
			}
			if err := errors.Join(err, out.close()); err != nil {
				return client.MarkUnreachable(fmt.Errorf("record: %w", err))
			}
			if c.json {
				c.printJSON(map[string]any{"pair": name, "file": path, "bytes": n})
				return nil
			}
			_, err = fmt.Fprintf(c.out, "%s: %s written to %s\n", name, usertext.FormatSize(uint64(n)), termsafe.Line(path))
			return err
		},
	}
	c.socketFlag(cmd)
	cmd.Flags().StringVarP(&path, "output", "o", "", "file to write, readable by its owner only")
	cmd.Flags().StringVar(&card, "card", "", "MAC address of the network card to record, for a VM with several")
	cmd.Flags().DurationVar(&length, "for", time.Minute, "how long to record")
	return cmd
}

// recordingFile is the file that a recording goes to. One that is there already is replaced when
// the recording has begun.
type recordingFile struct {
	file   *os.File
	made   bool // here
	filled bool
}

func openRecording(path string) (*recordingFile, error) {
	f, made, err := atomicfile.Open(path, 0o600)
	return &recordingFile{file: f, made: made}, err
}

func (r *recordingFile) Write(b []byte) (int, error) {
	if !r.filled && !r.made {
		if err := r.file.Truncate(0); err != nil && !errors.Is(err, syscall.EINVAL) { // EINVAL: a pipe
			return 0, err
		}
	}
	r.filled = true
	return r.file.Write(b)
}

// close removes the file again if nothing has come.
func (r *recordingFile) close() error {
	err := r.file.Close()
	if r.made && !r.filled {
		err = errors.Join(err, os.Remove(r.file.Name()))
	}
	return err
}
