package lab

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"colod/internal/sys/procstat"
)

// process is one running program of a host.
type process struct {
	pid int
	exe string // base name
	arg string // command line, separated by blanks
}

// processes lists what runs on a host.
func (l *Lab) processes(node string) []process {
	var all []process
	for _, pid := range pidsIn(netnsInode(l.ns(node))) {
		exe, err := os.Readlink(fmt.Sprintf("/proc/%d/exe", pid))
		if err != nil {
			continue
		}
		cmdline, _ := os.ReadFile(fmt.Sprintf("/proc/%d/cmdline", pid))
		all = append(all, process{pid, strings.TrimSuffix(filepath.Base(exe), " (deleted)"), strings.ReplaceAll(string(cmdline), "\x00", " ")})
	}
	return all
}

// FindQEMU returns the process ID of a host's QEMU.
func (l *Lab) FindQEMU(node string) (pid int, err error) {
	for _, p := range l.processes(node) {
		// A QEMU that was only unpacked is started by its own loader.
		isQEMU := strings.HasPrefix(p.exe, "qemu-system-") || strings.HasPrefix(p.exe, "ld-linux") && strings.Contains(p.arg, "/qemu-system-")
		if isQEMU && strings.Contains(p.arg, l.nodeDir(node)+"/") && (l.state.VMs <= 1 || strings.Contains(p.arg, "/"+pairName+"/")) {
			return p.pid, nil
		}
	}
	return 0, fmt.Errorf("find the QEMU of host %s: none runs there", node)
}

// Daemon returns the process of a host's colod.
func (l *Lab) Daemon(node string) (pid int, err error) {
	if pid = l.withArg(node, " run --config "+l.configFile(node)+" "); pid == 0 {
		return 0, fmt.Errorf("find the daemon of host %s: none runs there", node)
	}
	return pid, nil
}

// keeper returns the process that keeps a host's colod running, or 0.
func (l *Lab) keeper(node string) int {
	return l.withArg(node, " lab keep "+l.configFile(node)+" ")
}

// withArg finds the program of ours with these words in its command line.
func (l *Lab) withArg(node, words string) int {
	for _, p := range l.processes(node) {
		if strings.Contains(p.arg+" ", words) && !strings.HasPrefix(p.exe, "ip") && !strings.Contains(p.arg, bootIDPath) {
			return p.pid
		}
	}
	return 0
}

// stopped tells whether a process is stopped by a signal.
func stopped(pid int) bool {
	s, err := procstat.Process(pid)
	return err == nil && s.Stopped()
}

// PIDs are the processes that run on a host.
func (l *Lab) PIDs(host string) []int { return pidsIn(netnsInode(l.ns(host))) }
