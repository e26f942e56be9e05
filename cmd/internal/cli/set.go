package cli

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"colod/coordinator/api"
	"colod/coordinator/config"
	"colod/coordinator/config/policy"
	"colod/coordinator/pair"
	"colod/coordinator/site"
	"colod/internal/util/termsafe"
)

func (c *cli) setCommand() *cobra.Command {
	var unset []string
	var restart bool
	cmd := &cobra.Command{
		Use:   "set [VM] KEY=VALUE...",
		Short: "Change the settings of a VM, or those for mail and nightly backups",
		Long: `Set changes the configuration on all hosts, without a restart of colod. A host that is off catches
up. The witness must answer. With a VM's name, the keys are those of that VM. Without a name, they
are those below notify and backup, api.listen and copy_rate. The end of a key is enough if it is
unique, such as memory for vm.memory. colod config example lists all keys.

The VM keeps running, and stays protected. Its hardware, such as memory, smp (processors) or a CD,
is pending until its next start. --restart shuts it down and starts it now. Only a disk's size and
state.encryption need a new secondary, and the command then warns you.

Each connected host first tries the change with its QEMU, memory and storage. If the VM fails to
start anyway, it gets its last working settings again, and --restart ends with status 1.

Write sizes as 8G, 1.5GB or +2G, times as 100ms, 5min or 7d, and lists with commas or as in YAML.
KEY+=VALUE adds to a list, and KEY= empties it. For password_file, header_file and notify.ca, all
hosts get the content of the file that you name.`,
		Example: `  colod set web1 mode=epoch
  colod set web1 memory=512M smp=2 --restart
  colod set web1 cdroms=/var/lib/colod-images/tools.iso
  colod set web1 'tolerances+={name: date, port: 80, header: Date}'
  colod set web1 --unset mode
  colod set mail.to=admin@example.org mail.server=mail.example.org:587
  colod set backup.to=/mnt/nas/colod backup.keep=14`,
		Args: rangeArgs(0, 100),
		RunE: func(cmd *cobra.Command, args []string) error {
			change, err := parseSettings(args)
			if err != nil {
				return usageError(err)
			}
			change.Unset = unset
			switch {
			case restart && change.Pair == "":
				return usageError(errors.New("--restart needs the name of a VM"))
			case len(change.Set)+len(change.Append)+len(unset) == 0 && !restart:
				return usageError(errors.New("name what to change, such as colod set web1 memory=4G; colod show --all lists the settings"))
			}
			return c.changeSite(cmd.Context(), change, restart)
		},
	}
	c.socketFlag(cmd)
	cmd.Flags().StringSliceVar(&unset, "unset", nil, "key that gets the value of this host's file again")
	cmd.Flags().BoolVar(&restart, "restart", false, "shut a running VM down and start it again, if settings are pending")
	return cmd
}

// parseSettings reads the arguments of colod set.
func parseSettings(args []string) (api.SiteChange, error) {
	change := api.SiteChange{Set: map[string]string{}, Append: map[string]string{}}
	if len(args) > 0 && !strings.Contains(args[0], "=") {
		change.Pair, args = args[0], args[1:]
	}
	for _, arg := range args {
		key, value, ok := strings.Cut(arg, "=")
		if !ok || key == "" {
			return change, fmt.Errorf("%q is not KEY=VALUE; write it without spaces around =", arg)
		}
		if present := config.UpdateValue(strings.ToLower(key), value); present != value {
			return change, fmt.Errorf("%s: %q is not known; write %s", key, value, present)
		}
		to := change.Set
		if key, ok = strings.CutSuffix(key, "+"); ok {
			to = change.Append
		}
		if _, twice := to[key]; twice {
			return change, fmt.Errorf("%s is given twice", key)
		}
		var err error
		if change.Pair == "" {
			value, err = site.ResolveValue(key, value)
		}
		if to[key] = value; err != nil {
			return change, fmt.Errorf("%s: %w", key, err)
		}
	}
	return change, nil
}

// siteChanged is what a command that changes the site prints with --json.
type siteChanged struct {
	*api.SiteAnswer
	Restarted *api.PairStatus `json:"restarted,omitempty"`
}

// changeSite makes a change and shows it. With restart, a running VM gets its pending settings
// at once.
func (c *cli) changeSite(ctx context.Context, change api.SiteChange, restart bool) error {
	answer, err := c.sendChange(ctx, change)
	if err != nil {
		return err
	}
	done := siteChanged{SiteAnswer: answer}
	isPending := slices.ContainsFunc(answer.Changed, func(s api.Setting) bool { return s.Pending })
	waits, runs := isPending, false
	if change.Pair != "" {
		if st, err := c.fetchStatus(ctx, []string{change.Pair}); err == nil {
			waits, runs = len(st.Pairs[0].Pending) > 0, st.Pairs[0].State != pair.Stopped.String()
		} else if restart {
			return fmt.Errorf("the change is made, but the VM is not restarted: %w", err)
		}
	}
	c.showChange(answer)
	if err := c.awaitCDs(ctx, change.Pair, answer); err != nil {
		return err
	}
	switch name := termsafe.Line(change.Pair); {
	case waits && runs && restart:
		fmt.Fprintf(c.err, "restarting %s\n", name)
		end := c.showShutdownWait(name, 0)
		done.Restarted, err = c.client().Restart(ctx, change.Pair)
		if end(); err != nil && ctx.Err() != nil {
			return fmt.Errorf("interrupted: the change is made, and a restart that has begun continues; see colod status %s", name)
		} else if errors.Is(err, api.ErrUnreachable) || errors.Is(err, api.ErrLostContact) {
			return fmt.Errorf("the change is made, and a restart that has begun continues: %w; see colod status %s", err, name)
		} else if err != nil {
			return fmt.Errorf("the change is made, but the restart has failed: %w; see colod status %s", err, change.Pair)
		}
		c.reportKill(name, done.Restarted.Killed)
		if c.json {
			c.printJSON(done)
		} else if err = c.showOutcome(pair.OpStart, done.Restarted); err != nil {
			return err
		}
		if done.Restarted.Undone != "" {
			return &silentError{exitFailed}
		}
		return nil
	case c.json || !waits:
	case runs && !isPending && len(answer.Changed) > 0:
		fmt.Fprintf(c.err, "note: earlier changes still wait for the next start, and colod show %s lists them\n", name)
	case runs:
		fmt.Fprintf(c.err, "next: colod reboot %s, when the VM may be shut down\n", name)
	default:
		fmt.Fprintf(c.err, "next: colod start %s\n", name)
	}
	if c.json {
		c.printJSON(done)
	}
	return nil
}

// sendChange returns the answer to a change, and an error of usage if the change itself is wrong.
func (c *cli) sendChange(ctx context.Context, change api.SiteChange) (*api.SiteAnswer, error) {
	answer, err := c.client().ChangeSite(ctx, change)
	if err != nil && ctx.Err() != nil {
		return nil, errors.New("interrupted: colod site shows whether the change was made")
	}
	return answer, explainSiteError(err)
}

// showChange prints the new values, and the hosts that do not have them yet.
func (c *cli) showChange(answer *api.SiteAnswer) {
	if c.json {
		return
	}
	for _, s := range answer.Changed {
		line := s.Key + "=" + s.Value
		if s.Pair != "" {
			line = s.Pair + ": " + line
		}
		switch {
		case s.Pending:
			line += " (pending until the VM's next start)"
		case s.Effect == string(policy.NextCopy):
			line += " (applies when the VM is next copied, such as after colod migrate)"
		}
		fmt.Fprintln(c.out, termsafe.Line(line))
	}
	if answer.NewSecondary != "" {
		fmt.Fprintln(c.err, termsafe.Line("warning: "+describeLoss(answer.NewSecondary)))
	}
	for _, line := range formatHosts(answer.Hosts) {
		fmt.Fprintln(c.err, termsafe.Line(line))
	}
	if slices.ContainsFunc(answer.Hosts, hasFailed) {
		fmt.Fprintln(c.err, "The change is saved for all hosts. colod site shows whether they have caught up.")
	}
}

func describeLoss(why string) string {
	return "the VM is unprotected until it has been copied to a new secondary: " + why
}

// hasFailed reports whether a host could not apply a change that needs no restart of the VM.
func hasFailed(h api.SiteHost) bool {
	return slices.ContainsFunc(h.Open, func(c api.ConfigChange) bool { return c.Kind != api.ConfigPending && c.Kind != api.ConfigConflict })
}

// formatHosts names what hosts have not applied.
func formatHosts(hosts []api.SiteHost) (lines []string) {
	for _, h := range hosts {
		if h.Unreached != "" {
			lines = append(lines, fmt.Sprintf("host %s catches up later, because %s", h.Node, h.Unreached))
		}
		for _, text := range h.Warnings {
			lines = append(lines, fmt.Sprintf("warning: host %s: %s", h.Node, text))
		}
		for _, open := range h.Open {
			lines = append(lines, fmt.Sprintf("host %s: %s", h.Node, formatChange(open)))
		}
	}
	return lines
}
