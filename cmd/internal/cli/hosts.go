package cli

import (
	"fmt"
	"io"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/spf13/cobra"

	"colod/cmd/internal/cli/display"
	"colod/coordinator/api"
	"colod/coordinator/pair"
	"colod/internal/util/termsafe"
	"colod/internal/util/usertext"
)

// This file has colod host list, and the table of colod status --all. Both print an api.Cluster,
// which is what one host knows of all hosts and VMs. A view in it is one host's report on one VM.

func (c hostCommands) hostListCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "list",
		Short: "Show the hosts, what they can run, and the network paths to them",
		Long: `List shows how each host describes itself. With a witness these are all hosts that ever registered
there, and otherwise those connected to this one. VMS are those that it runs now.`,
		Example: "  colod host list\n  colod host list --json",
		Args:    noArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			cl, err := c.daemon().FetchCluster(cmd.Context())
			if err != nil {
				return err
			}
			if c.json {
				c.printJSON(cl)
				return nil
			}
			printHosts(c.out, cl)
			return nil
		},
	}
	c.socketFlag(cmd)
	return cmd
}

func printHosts(w io.Writer, cl *api.Cluster) {
	tw := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	fmt.Fprintln(tw, "HOST\tLINK\tADDRESS\tQEMU\tACCEL\tCPUS\tMEMORY free/total\tVMS")
	for _, n := range cl.Nodes {
		link := "down"
		switch {
		case n.Name == cl.Node:
			link = "here"
		case n.Up:
			link = "up"
		case !n.Linked:
			link = "-"
		}
		var runs []string
		for _, p := range cl.Pairs {
			if r := p.Record; !r.Ended && r.Primary == n.Name && link != "down" {
				runs = append(runs, p.Name)
			} else if !r.Ended && r.Secondary == n.Name && link != "down" {
				runs = append(runs, p.Name+"(secondary)")
			}
		}
		vms := strings.Join(runs, ",")
		if cl.Problem != "" {
			vms = "unknown"
		}
		fmt.Fprintf(tw, "%s\t%s\t%s\t%s\t%s\t%d\t%s/%s\t%s\n", safe(n.Name), link, safe(n.Address), safe(n.QEMU),
			safe(strings.Join(n.Accel, ",")), n.CPUs, usertext.FormatSize(n.MemFree), usertext.FormatSize(n.MemTotal), safe(vms))
	}
	tw.Flush()
	for _, n := range cl.Nodes {
		if n.Maintenance != "" {
			fmt.Fprintf(w, "\n%s: %s\n", safe(n.Name), safe(n.Maintenance))
		}
		for _, p := range n.Paths {
			state := "up"
			if !p.Up {
				state = "DOWN"
			}
			fmt.Fprintf(w, "\n%s path %d: %s, %s -> %s, round trip %.2f/%.2f ms (p50/p99), %d of %d lost", safe(n.Name), p.Path, state, p.Local, p.Addr,
				p.RTTP50US/1000, p.RTTP99US/1000, p.Lost, p.Sent)
		}
		if len(n.Paths) > 0 {
			fmt.Fprintln(w)
		}
	}
	if cl.Problem != "" {
		fmt.Fprintf(w, "\nThe witness cannot be reached, so only connected hosts are shown: %s\n", safe(cl.Problem))
	}
}

// printCluster shows all VMs, each with what its hosts see.
func printCluster(w io.Writer, cl *api.Cluster) {
	tw := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	fmt.Fprintln(tw, "VM\tPRIMARY\tSECONDARY\tGEN\tPROTECTED\tHOSTS")
	for _, p := range cl.Pairs {
		if pair.IsDeleted(p.Record) && len(p.Views) == 0 {
			continue // the record outlives a removed VM, so that no old file starts it
		}
		protected := "no"
		var hosts []string
		for _, v := range p.Views {
			if v.Protected && v.Role == "speaker" {
				protected = "yes"
			}
			s := v.Node + " " + pair.Word(v.State)
			if time.Since(v.Updated) > staleView {
				s += " (" + display.FormatAge(v.Updated) + " ago)"
			}
			hosts = append(hosts, s)
		}
		primary, gen := safe(p.Record.Primary), fmt.Sprint(p.Record.Generation)
		if p.Record.Ended {
			primary = "ended"
		}
		if p.Broken != "" {
			primary, gen = "?", "?"
		}
		fmt.Fprintf(tw, "%s\t%s\t%s\t%s\t%s\t%s\n", safe(p.Name), primary, safe(p.Record.Secondary), gen, protected, safe(strings.Join(hosts, ", ")))
	}
	tw.Flush()
	for _, p := range cl.Pairs {
		if p.Broken != "" {
			fmt.Fprintf(w, "\n%s: the ownership record cannot be read: %s\n", safe(p.Name), safe(p.Broken))
		}
		for _, v := range p.Views {
			if v.Role == "speaker" {
				fmt.Fprintf(w, "\n%s, host %s: %s\n", safe(p.Name), safe(v.Node), safe(v.Reason))
			}
		}
	}
	if cl.Problem != "" {
		fmt.Fprintf(w, "\nThe witness cannot be reached, so only connected hosts are shown: %s\n", safe(cl.Problem))
	}
}

// safe is what another host says, fit for a terminal; "none" if it says nothing.
func safe(s string) string { return termsafe.Line(display.OrNone(s)) }

// staleView is the age from which on a host's report is shown with its age: three times the
// interval between two reports.
const staleView = 30 * time.Second
