package cli

import (
	"context"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"colod/coordinator/api"
	"colod/coordinator/config"
	"colod/coordinator/config/policy"
	"colod/internal/util/termsafe"
)

// completeVMs makes the shell complete the names of VMs wherever a
// command takes one.
func (c *cli) completeVMs(cmd *cobra.Command) {
	for _, sub := range cmd.Commands() {
		c.completeVMs(sub)
	}
	if (strings.Contains(cmd.Use, "VM") || strings.Contains(cmd.Use, "PAIR") || strings.Contains(cmd.Use, "HOST")) && cmd.ValidArgsFunction == nil {
		cmd.ValidArgsFunction = func(cmd *cobra.Command, args []string, begun string) ([]cobra.Completion, cobra.ShellCompDirective) {
			return completeArgument(c, cmd, args, begun)
		}
	}
}

// completeArgument goes by the word that stands for the argument in the command's usage.
func completeArgument(c *cli, cmd *cobra.Command, args []string, begun string) (all []cobra.Completion, _ cobra.ShellCompDirective) {
	word, words := "", strings.Fields(cmd.Use)[1:]
	if len(args) < len(words) {
		word = strings.Trim(words[len(args)], "[]")
	}
	ctx, cancel := context.WithTimeout(cmd.Context(), 2*time.Second)
	defer cancel()
	if strings.Contains(word, "VM") || strings.Contains(word, "PAIR") {
		all = c.vmNames(ctx, begun)
	}
	switch {
	case cmd.Name() == "set" && len(all) == 0:
		return completeKey(len(args) > 0 && !strings.Contains(args[0], "="), begun), cobra.ShellCompDirectiveNoFileComp | cobra.ShellCompDirectiveNoSpace
	case word == "HOST":
		if site, err := c.daemon().FetchOverview(ctx); err == nil {
			for _, h := range site.Hosts {
				if strings.HasPrefix(h.Name, begun) && config.ValidNodeName(h.Name) {
					all = append(all, h.Name)
				}
			}
		}
	case strings.Contains(word, "FILE") || strings.Contains(word, "DIR"):
		return all, cobra.ShellCompDirectiveDefault
	}
	return all, cobra.ShellCompDirectiveNoFileComp
}

// completeKey returns the keys of colod set that start with begun. It may return only the last
// parts of a key, such as memory for vm.memory, if those name the key.
func completeKey(ofVM bool, begun string) (all []cobra.Completion) {
	values := config.ListDefaults()
	if !ofVM {
		values = new(config.Config).ListValues()
	}
	keys := slices.Sorted(maps.Keys(values))
	for _, key := range keys {
		if ofVM && !policy.Allows(policy.Setting, key) || !ofVM && !strings.HasPrefix(key, "notify.") && !strings.HasPrefix(key, "backup.") && key != "api.listen" && key != "copy_rate" {
			continue
		}
		for end := key; end != ""; _, end, _ = strings.Cut(end, ".") {
			if found, _ := config.FindKey(end, keys); found == key && strings.HasPrefix(end, begun) {
				all = append(all, end+"=")
				break
			}
		}
	}
	return all
}

// vmNames are the VMs of the site whose names start with begun, with their states. There are none
// if the daemon does not answer soon.
func (c *cli) vmNames(ctx context.Context, begun string) []cobra.Completion {
	if ctx == nil {
		ctx = context.Background()
	}
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	st, err := c.client().Status(ctx)
	if err != nil {
		return nil
	}
	if site, err := c.daemon().FetchOverview(ctx); err == nil {
		for _, g := range site.Guests {
			if !slices.ContainsFunc(st.Pairs, func(p api.PairStatus) bool { return p.Pair == g.Status.Pair }) {
				st.Pairs = append(st.Pairs, g.Status)
			}
		}
	}
	var names []cobra.Completion
	for _, p := range st.Pairs {
		if strings.HasPrefix(p.Pair, begun) && termsafe.Line(p.Pair) == p.Pair {
			names = append(names, cobra.CompletionWithDesc(p.Pair, termsafe.Line(p.State)))
		}
	}
	return names
}
