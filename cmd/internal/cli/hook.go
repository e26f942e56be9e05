package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"colod/cmd/internal/admin/hypervisor"
	"colod/cmd/internal/admin/vmimport"
	"colod/coordinator/api"
	"colod/coordinator/client"
	"colod/coordinator/site"
	"colod/internal/exitcode"
)

// This file keeps libvirt and Proxmox VE from starting the old original of a VM that colod now
// runs. Their hook scripts call the hidden command colod hook before each start.

// proxmoxVMs is where Proxmox VE has the configurations of its VMs.
const proxmoxVMs = "/etc/pve/qemu-server"

// hookCommand is what deploy/libvirt/hook asks before another program starts a VM.
func (c *cli) hookCommand() *cobra.Command {
	var path, vms string
	cmd := &cobra.Command{
		Use:    "hook NAME PHASE [ARGUMENT...]",
		Short:  "Refuse the start of a VM that colod runs (called by libvirt and Proxmox VE)",
		Hidden: true,
		Args:   rangeArgs(2, 10),
		RunE: func(cmd *cobra.Command, args []string) error {
			var vm []byte
			switch args[1] {
			case "prepare": // libvirt gives the domain
				vm, _ = io.ReadAll(io.LimitReader(cmd.InOrStdin(), vmimport.MaxDescription))
			case "pre-start": // of Proxmox VE
				vm, _ = os.ReadFile(filepath.Join(vms, filepath.Base(args[0])+".conf"))
			}
			why := c.ownVM(cmd.Context(), path, string(vm))
			if why == "" {
				return nil
			}
			refusal := fmt.Errorf("the VM %s is not started here, because two VMs would have the same network address: %s", args[0], why)
			if args[1] == "pre-start" && lockedForBackup(string(vm)) {
				refusal = fmt.Errorf("the disks of VM %s are out of date, because colod runs it; %s", args[0], hypervisor.BackupAdvice(args[0]))
			}
			// The hooks' scripts refuse the start only for this exit status, so lost contact must not change it.
			return &exitcode.Error{Code: exitFailed, Err: refusal}
		},
	}
	cmd.Flags().StringVar(&path, "config", defaultConfig, "configuration file")
	cmd.Flags().StringVar(&vms, "vms", proxmoxVMs, "directory of the VMs of Proxmox VE")
	return cmd
}

// lockedForBackup is whether vzdump is the one who starts a VM of Proxmox VE: it locks the VM
// first.
func lockedForBackup(vm string) bool {
	vm, _, _ = strings.Cut(vm, "\n[") // snapshots
	return slices.Contains(strings.Split(vm, "\n"), "lock: backup")
}

var macAddress = regexp.MustCompile(`(?i)\b([0-9a-f]{2}:){5}[0-9a-f]{2}\b`)

var stateDirLine = regexp.MustCompile(`(?m)^state_dir: *["']?([^"'\s]+)`)

// listLaunchNotes returns the files in which colod keeps the virtual hardware of each VM that has
// run on this host, also if the configuration cannot be read. A VM that a command has added is in
// no configuration.
func listLaunchNotes(configuration string) []string {
	dir := "/var/lib/colod"
	text, _ := os.ReadFile(configuration)
	if line := stateDirLine.FindSubmatch(text); line != nil {
		dir = string(line[1])
	}
	notes, _ := filepath.Glob(filepath.Join(dir, "pairs", "*", "working"))
	return notes
}

// ownVM says why nobody but colod may start a VM, "" if anybody may. A VM belongs to colod if
// one of its network cards does. That is on disk, so colod need not run.
func (c *cli) ownVM(ctx context.Context, path, vm string) string {
	vm, _, _ = strings.Cut(vm, "\n[") // snapshots of Proxmox VE
	macs := map[string]bool{}
	for _, mac := range macAddress.FindAllString(vm, -1) {
		macs[strings.ToLower(mac)] = true
	}
	cfg, err := site.LoadConfig(path)
	if errors.Is(err, fs.ErrNotExist) || len(macs) == 0 {
		return ""
	}
	if err != nil { // a mistake somewhere in the file does not make the VM anybody's
		for _, file := range append([]string{path}, listLaunchNotes(path)...) {
			text, _ := os.ReadFile(file)
			for _, mac := range macAddress.FindAllString(string(text), -1) {
				if macs[strings.ToLower(mac)] {
					return file + " names its network card " + mac + ", and " + path + " has a mistake: run 'colod config check'"
				}
			}
		}
		return ""
	}
	for i := range cfg.Pairs {
		p := &cfg.Pairs[i]
		for _, card := range p.Cards() {
			if !macs[card.HardwareAddr().String()] {
				continue
			}
			if !p.VM.Adopt {
				return fmt.Sprintf("colod runs its guest as %s. Use 'colod start %[1]s' and 'colod status %[1]s'. To give the VM back, see 'The way back' in existing-vms.md", p.Name)
			}
			return running(ctx, cfg.API.Socket, p.Name)
		}
	}
	return ""
}

// running says why a VM that colod is to adopt may not be started now.
func running(ctx context.Context, socket, name string) string {
	ctx, cancel := context.WithTimeout(ctx, client.AnswerTimeout)
	defer cancel()
	st, err := api.NewClient(socket).Status(ctx)
	if err != nil {
		return fmt.Sprintf("as %s, it may run on another host, and colod does not answer. Run 'systemctl start colod' first", name)
	}
	for _, p := range st.Pairs {
		if p.Pair == name && p.Speaker != "" {
			return fmt.Sprintf("as %s, it belongs to host %s now. See 'colod status %[1]s'", name, p.Speaker)
		}
	}
	return ""
}
