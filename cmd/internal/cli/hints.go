package cli

import (
	"slices"
	"strings"

	"github.com/spf13/cobra"
)

// This file suggests a command when a user has typed one that colod does not have.

const addHost = "host add HOST"

// neighbours are the words of qm, virsh and similar tools, with the command that does the job here.
// A word that may mean something harmless, such as virsh's destroy, gets the harmless command.
var neighbours = []struct{ words, command string }{
	{"list ls ps vms", "list"},
	{"health", "status"},
	{"info dominfo inspect describe get dumpxml domstate domifaddr pending settings", "show VM"},
	{"log logs history event", "events"},
	{"create new install", "create VM"},
	{"add define", "protect"},
	{"join", addHost},
	{"boot poweron up", "start VM"},
	{"stop destroy poweroff halt off down kill", "shutdown VM"},
	{"restart", "reboot VM"},
	{"suspend freeze", "pause VM"},
	{"cont continue unpause unfreeze", "resume VM"},
	{"undefine remove rm", "delete VM"},
	{"edit change update setmem setmaxmem setvcpus autostart change-media", "set VM KEY=VALUE"},
	{"move relocate switchover", "migrate VM [HOST]"},
	{"terminal serial attach", "console VM"},
	{"agent shell", "exec VM -- COMMAND"},
	{"vncdisplay vncproxy screen", "vnc VM"},
	{"vzdump dump backups", "backup VM FILE"},
	{"qmrestore", "restore VM FILE --check"},
	{"snap snapshot-create snapshot-create-as", "snapshot create VM NAME"},
	{"listsnapshot snapshot-list snapshots", "snapshot list VM"},
	{"delsnapshot snapshot-delete", "snapshot delete VM NAME"},
	{"revert snapshot-revert rollback", "snapshot rollback VM NAME"},
	{"copy duplicate virt-clone", "clone VM NAME"},
	{"resize blockresize grow enlarge", "disk resize VM SIZE"},
	{"attach-disk", "disk add VM SIZE"},
	{"detach-disk unlink", "disk remove VM --disk NUMBER"},
	{"disks domblklist", "disk list VM"},
	{"hosts node nodes nodeinfo cluster", "host list"},
	{"drain evacuate cordon", "host drain"},
	{"undrain uncordon", "host resume"},
	{"handover", "host handover"},
	{"token tokens user users", "access list"},
}

// destructive commands end a VM or replace its data. A similar spelling is no reason to suggest
// one.
var destructive = []string{"delete", "remove", "reset", "restore", "rollback", "failover", "release", "choose", "repair", "stop", "handover"}

// suggestCommands returns the commands that somebody may have meant who typed word below cmd.
func suggestCommands(cmd *cobra.Command, word string) []string {
	word = strings.ToLower(word)
	if cmd == cmd.Root() {
		for _, n := range neighbours {
			if slices.Contains(strings.Fields(n.words), word) {
				return []string{"colod " + n.command}
			}
		}
		if slices.ContainsFunc(cmd.Commands(), func(c *cobra.Command) bool { return c.Name() == word && !c.Hidden }) {
			return []string{"colod " + word}
		}
	}
	if cmd.Name() == "host" && slices.Contains([]string{"join", "new", "create"}, word) {
		return []string{"colod " + addHost}
	}
	for _, n := range neighbours { // colod host uncordon, colod disk grow
		if slices.Contains(strings.Fields(n.words), word) && strings.HasPrefix("colod "+n.command, cmd.CommandPath()+" ") {
			return []string{"colod " + n.command}
		}
	}
	cmd.SuggestionsMinimumDistance = 2
	var near []string
	for _, name := range cmd.SuggestionsFor(word) {
		if !slices.Contains(destructive, name) {
			near = append(near, cmd.CommandPath()+" "+name)
		}
	}
	return near
}
