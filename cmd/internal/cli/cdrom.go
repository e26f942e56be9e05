package cli

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"colod/cmd/internal/admin/protect"
	"colod/cmd/internal/admin/vmimport"
	"colod/coordinator/api"
	"colod/internal/util/termsafe"
)

// addBootCD gives a command that starts a VM the flag --cdrom.
func (c *cli) addBootCD(cmd *cobra.Command) *cobra.Command {
	file, start := cmd.Flags().String("cdrom", "", "boot this CD image once: the next colod reboot or colod start ejects it"), cmd.RunE
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if *file == "" {
			return start(cmd, args)
		}
		if err := c.insertBootCD(cmd.Context(), args, *file); err != nil {
			return err
		}
		err := start(cmd, args)
		if err != nil {
			fmt.Fprintln(c.err, "note: if the VM has not started, its next start boots the CD. To cancel that: colod set VM --unset vm.boot_cd")
		}
		return err
	}
	return cmd
}

// insertBootCD returns when the VM's hosts have the image, and would boot it.
func (c *cli) insertBootCD(ctx context.Context, args []string, file string) error {
	name, err := c.oneVM(ctx, args)
	if err != nil {
		return err
	}
	if _, err := c.fetchStatus(ctx, []string{name}); err != nil {
		return err
	}
	bar := newProgress(c.err)
	path, err := vmimport.KeepCD(ctx, file, vmimport.ImagesDir, func(d vmimport.Disk, share float64) { bar.show("copying "+file, share, d.Size) })
	if bar.end(); err != nil {
		return usageError(fmt.Errorf("--cdrom %s: %w", file, err))
	}
	list, _ := json.Marshal([]string{path}) // texts always can be
	answer, err := c.sendChange(ctx, api.SiteChange{
		Pair: name, Once: true, Append: map[string]string{"cdroms": string(list)}, Set: map[string]string{"vm.boot_cd": "true"},
	})
	if err == nil {
		err = c.awaitCDs(ctx, name, answer)
	}
	if err == nil && !c.json {
		fmt.Fprintln(c.err, termsafe.Line(fmt.Sprintf("%s boots %s once. After that, colod reboot %[1]s ejects the CD, and the image stays", name, path)))
	}
	return err
}

// awaitCDs shows how the hosts get the CD images of a change, until they have them.
func (c *cli) awaitCDs(ctx context.Context, name string, answer *api.SiteAnswer) error {
	if !slices.ContainsFunc(answer.Changed, func(s api.Setting) bool { return s.Key == "cdroms" }) {
		return nil
	}
	for hosts, shownAt := answer.Hosts, (time.Time{}); ; {
		for _, h := range hosts {
			if at := slices.IndexFunc(h.Open, func(o api.ConfigChange) bool {
				return o.Pair == name && o.Kind == api.ConfigChanged && slices.Equal(o.Keys, []string{"cdroms"})
			}); at >= 0 {
				return fmt.Errorf("the change is made, but host %s: %s", h.Node, h.Open[at].Reason)
			}
		}
		at := slices.IndexFunc(hosts, func(h api.SiteHost) bool { return h.Fetching != "" })
		if at < 0 {
			return nil
		}
		if time.Since(shownAt) > 5*time.Second && !c.json {
			shownAt = time.Now()
			fmt.Fprintln(c.err, termsafe.Line(hosts[at].Fetching))
		}
		if protect.WaitForPoll(ctx) != nil {
			return fmt.Errorf("interrupted: the change is made, and %s", hosts[at].Fetching)
		}
		site, err := c.client().Site(ctx)
		if err != nil {
			return fmt.Errorf("the change is made: %w", err)
		}
		hosts = site.Hosts
	}
}
