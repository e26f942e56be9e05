package cli

import (
	"fmt"
	"io"
	"slices"

	"github.com/spf13/cobra"

	"colod/cmd/internal/flaghelp"
	"colod/deploy/lab"
)

func init() { cobra.EnableCommandSorting = false } // the help lists the everyday commands first

// Each of these types has the commands for one kind of thing.
type (
	vmCommands       struct{ *cli }
	hostCommands     struct{ *cli }
	snapshotCommands struct{ *cli }
	accessCommands   struct{ *cli }
)

// section is a titled list of commands in the help.
type section struct {
	title    string
	first    bool // it is in the plain help, and not only in colod help all
	commands []*cobra.Command
}

const gettingStarted = "Getting started:"

func (c *cli) listSections() []section {
	vm, host, snapshot, access := vmCommands{c}, hostCommands{c}, snapshotCommands{c}, accessCommands{c}
	labs := lab.Command(inspectForLab)
	labs.Args, labs.RunE = noArgs, func(cmd *cobra.Command, _ []string) error { return cmd.Help() }
	return []section{
		{"Commands for a VM:", true, []*cobra.Command{
			c.statusCommand(), c.showCommand(), c.eventsCommand(), c.createCommand(), c.protectCommand(), c.addBootCD(vm.startCommand()),
			requireVM(vm.shutdownCommand()), c.addBootCD(vm.rebootCommand()),
			requireVM(vm.pauseCommand()), vm.resumeCommand(), c.setCommand(), vm.migrateCommand(), c.consoleCommand(),
			c.backupCommand(), c.restoreCommand(), vm.deleteCommand(),
		}},
		{"Commands for other things:", true, []*cobra.Command{snapshot.snapshotCommand(), c.diskCommand(), host.hostCommand(), c.reportCommand()}},
		{gettingStarted, true, []*cobra.Command{c.setupCommand(), c.doctorCommand(), labs}},
		{"More commands for a VM:", false, []*cobra.Command{
			c.listCommand(), c.topCommand(), c.vncCommand(), c.execCommand(), requireVM(vm.resetCommand()), vm.crashesCommand(), c.auditCommand(), vm.checkpointCommand(), vm.failoverCommand(),
			vm.cloneCommand(), c.importCommand(), c.exportCommand(), c.adoptCommand(), requireVM(vm.releaseCommand()), c.recordCommand(),
		}},
		{"More commands for other things:", false, []*cobra.Command{
			c.networkCommand(), access.accessCommand(), c.maintenanceCommand(), c.notifyCommand(), c.certCommand(), c.witnessCommand(), c.configCommand(), c.siteCommand(),
		}},
		{"The daemon and other tools:", false, []*cobra.Command{c.runCommand(), c.reloadCommand(), c.trialCommand(), c.replayCommand(), c.compareCommand(), c.versionCommand()}},
	}
}

// requireVM makes a command that interrupts a VM insist on its name, also if there is only one VM.
func requireVM(cmd *cobra.Command) *cobra.Command {
	cmd.Use, cmd.Args = cmd.Name()+" VM", rangeArgs(1, 1)
	return cmd
}

// Verbs that mean the same below every noun.
var sameVerbs = [][]string{{"list", "ls"}, {"create", "add"}, {"delete", "remove"}}

// group is a noun: a command that only has others below it.
func group(cmd *cobra.Command, below ...*cobra.Command) *cobra.Command {
	cmd.Args, cmd.RunE = noArgs, func(cmd *cobra.Command, _ []string) error { return cmd.Help() }
	addVerbs(cmd, below...)
	return cmd
}

func addVerbs(noun *cobra.Command, verbs ...*cobra.Command) {
	for _, verb := range verbs {
		for _, same := range sameVerbs {
			if i := slices.Index(same, verb.Name()); i >= 0 {
				verb.Aliases = append(verb.Aliases, same[1-i])
			}
		}
		noun.AddCommand(verb)
	}
}

func (c *cli) rootCommand() *cobra.Command {
	var version bool
	root := &cobra.Command{
		Use:   "colod",
		Short: "Keep a virtual machine in service when its host dies",
		Long: `colod runs a virtual machine on two hosts at the same time. If one host fails, the
other continues, and no client connection breaks.

A verb acts on a VM, as in "colod reboot web1". For anything else, the noun comes first, as in
"colod snapshot list web1". The VM is always the first argument. Commands work on any host of the
VM, and wait for a copy or an operation that is in their way.

Begin with docs/getting-started.md (in the package: /usr/share/doc/colod/docs).

Exit status: 0 done, 1 failed, 2 wrong usage or configuration, 3 the daemon does
not answer. colod run ends with 78 if the configuration is wrong.`,
		SilenceUsage:  true,
		SilenceErrors: true,
		Args:          noArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if version {
				return c.printVersion()
			}
			return cmd.Help()
		},
	}
	root.PersistentFlags().BoolVar(&c.json, "json", false, "print JSON, errors too")
	root.Flags().BoolVar(&version, "version", false, "print the version")
	root.SetFlagErrorFunc(explainFlagError)
	sections := c.listSections()
	for _, s := range sections {
		root.AddGroup(&cobra.Group{ID: s.title, Title: s.title})
		for _, cmd := range s.commands {
			cmd.GroupID = s.title
			root.AddCommand(cmd)
		}
	}
	root.SetHelpCommandGroupID(gettingStarted)
	root.SetCompletionCommandGroupID(gettingStarted)
	all := &cobra.Command{Use: "all", Hidden: true} // the topic of colod help all
	root.AddCommand(all, c.heartbeatCommand(), c.hookCommand(), c.processorCommand())
	usual := root.HelpFunc()
	root.SetHelpFunc(func(cmd *cobra.Command, args []string) {
		if cmd == root || cmd == all {
			printOverview(cmd.OutOrStdout(), root, sections, cmd == all)
		} else {
			usual(cmd, args)
		}
	})
	c.completeVMs(root)
	addWaiting(c, root)
	acceptTypedDurations(root)
	addCommonFlags(root)
	flaghelp.Simplify(root)
	return root
}

// printOverview prints the first help, or with all the one that lists every command.
func printOverview(w io.Writer, root *cobra.Command, sections []section, all bool) {
	fmt.Fprintf(w, "%s\n\nUsage:\n  colod VERB VM [flags]\n  colod NOUN VERB [VM] [flags]\n", root.Long)
	for _, s := range sections {
		if !s.first && !all {
			continue
		}
		fmt.Fprintf(w, "\n%s\n", s.title)
		for _, cmd := range root.Commands() {
			if cmd.GroupID == s.title {
				fmt.Fprintf(w, "  %-12s %s\n", cmd.Name(), cmd.Short)
			}
		}
	}
	root.InitDefaultHelpFlag()
	flaghelp.SimplifyFlags(root.LocalFlags())
	fmt.Fprintf(w, "\nFlags:\n%s\nUse \"colod COMMAND --help\" for more about a command.\n", root.LocalFlags().FlagUsages())
	if !all {
		fmt.Fprintln(w, `Use "colod help all" for the less common commands: hard reset, the VM's screen, live graphs,
import and export, test messages, certificates, the witness and the configuration file.`)
	}
}
