package cli

import (
	"bufio"
	"errors"
	"os"
	"time"

	"github.com/spf13/cobra"

	"colod/cmd/internal/admin/doctor"
	"colod/cmd/internal/admin/setup"
	"colod/cmd/internal/admin/setup/wizard"
)

func (c *cli) setupCommand() *cobra.Command {
	var w wizard.Wizard
	var yes, undo bool
	cmd := &cobra.Command{
		Use:   "setup [CODE]",
		Short: "Set up two hosts and their witness",
		Long: `Setup takes fresh hosts to a running colod. On the first host it checks the host, makes the
certificates and shows one line for each of the other machines: the second host, and the
witness, a small machine with the program colod-witness or with Debian's etcd. Type the lines
there. Setup waits until all of them are connected.

Each question has a default, and a flag. Nothing is asked with --yes or without a terminal.
Setup installs no packages, changes no network, and replaces no configuration. Ctrl-C ends it.
Run it again to continue. It fails if the witness cannot be used.

To add a further host, or to replace a lost one, use colod host add.

To replace a lost witness, run colod setup --witness on either host. It also renews the
certificate of an existing one. docs/troubleshooting.md has the steps.

The other machines connect to TCP port 7419 of the first host. A code is valid once. Each host
keeps the authorities' keys in colod-ca in root's home directory. The witness never gets them.
If only one host has them, run colod setup --share there.
With - in place of CODE, setup reads the code from standard input, where no other user sees it.

With --undo it removes from this machine what setup has written. It refuses on a host with a VM.

With --json, setup prints an object with the lines to type, and one with the result.`,
		Example: `  colod setup
  colod setup --ssh b --witness-ssh m --yes
  colod setup --ssh b --witness-ssh m --witness-program colod-witness-1.0.0-linux-amd64
  colod setup --share --ssh b
  colod setup --witness
  colod setup --witness --witness-ssh m --witness-program colod-witness-1.0.0-linux-amd64
  colod setup --etcd https://198.51.100.3:2379 --etcd-ca ca.pem --etcd-cert a.pem --etcd-key a.key`,
		Args: rangeArgs(0, 1),
		RunE: func(cmd *cobra.Command, args []string) error {
			w.Daemon, w.Out = c.daemon(), c.out
			if c.json {
				w.Out, w.PrintJSON = c.err, c.printJSON
			}
			w.In = bufio.NewReader(cmd.InOrStdin())
			in, ok := cmd.InOrStdin().(*os.File)
			w.Interactive = ok && isTerminal(in) && !yes && !c.json
			switch {
			case undo && len(args) > 0:
				return usageError(errors.New("--undo takes no code: run it on each machine that it is for"))
			case undo:
				return w.Undo(cmd.Context())
			case len(args) == 0:
				err := w.SetUpFirstHost(cmd.Context())
				if err == nil {
					printSetupGaps(w.Out, doctor.ListSetupGaps(cmd.Context(), c.socket))
				}
				return err
			}
			code, err := setup.ReadCode(args[0], w.In)
			if err != nil {
				return usageError(err)
			}
			return w.Join(cmd.Context(), code)
		},
	}
	c.socketFlag(cmd)
	f := cmd.Flags()
	f.BoolVarP(&yes, "yes", "y", false, "ask nothing: take the defaults")
	f.StringVar(&w.Name, "name", "", "this host's name in colod (default: its host name)")
	f.StringVar(&w.Address, "address", "", "this host's address for the other hosts")
	f.StringVar(&w.Bridge, "bridge", "", "this host's bridge for VMs")
	f.StringVar(&w.HostSSH, "ssh", "", "set up the second host over ssh, as root: its name for ssh")
	f.StringVar(&w.WitnessSSH, "witness-ssh", "", "set up the witness over ssh, as root: its name for ssh")
	f.StringVar(&w.WitnessProgram, "witness-program", "", "with --witness-ssh: file of colod-witness for that machine's processor; else it needs Debian's etcd-server")
	f.StringVar(&w.WitnessAddress, "witness-address", "", "with --witness: its new IP address, which all hosts get")
	f.BoolVar(&w.RenewWitness, "witness", false, "set up only the witness: replace a lost one, or renew its certificate")
	f.StringSliceVar(&w.Etcd, "etcd", nil, "use this running etcd in place of a witness: https://ADDRESS:PORT, several with commas")
	f.StringVar(&w.EtcdCA, "etcd-ca", "", "with --etcd: certificate of its authority")
	f.StringVar(&w.EtcdCert, "etcd-cert", "", "with --etcd: certificate for the hosts")
	f.StringVar(&w.EtcdKey, "etcd-key", "", "with --etcd: key of that certificate")
	f.BoolVar(&w.AddHost, "add", false, "add a host that no VM lists")
	f.Lookup("add").Hidden = true // for existing scripts; people use colod host add
	f.BoolVar(&w.Share, "share", false, "copy the authorities to a connected host that lacks them")
	f.BoolVar(&undo, "undo", false, "take this machine back to where only packages are installed")
	f.DurationVar(&w.Valid, "valid", time.Hour, "how long the codes are valid, and setup waits")
	f.IntVar(&w.Port, "port", setup.Port, "TCP port for the other machines while setup runs")
	f.StringVar(&w.CADir, "ca-dir", "", "directory of the authorities (default: colod-ca in the home directory)")
	return cmd
}
