package lab

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"colod/internal/sys/procstat"
)

// This file finds the QEMU and the daemon of a lab's host among the processes in its network
// namespace.

// process is one running program of a host.
type process struct {
	pid int
	exe string // base name
	arg string // command line, separated by blanks
}

// processes lists what runs on a host.
func (l *Lab) processes(host string) []process {
	var all []process
	for _, pid := range pidsIn(netnsInode(l.ns(host))) {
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
func (l *Lab) FindQEMU(host string) (pid int, err error) {
	for _, p := range l.processes(host) {
		// A QEMU that was only unpacked is started by its own loader.
		isQEMU := strings.HasPrefix(p.exe, "qemu-system-") || strings.HasPrefix(p.exe, "ld-linux") && strings.Contains(p.arg, "/qemu-system-")
		if isQEMU && strings.Contains(p.arg, l.hostDir(host)+"/") && (l.state.VMs <= 1 || strings.Contains(p.arg, "/"+vmName+"/")) {
			return p.pid, nil
		}
	}
	return 0, fmt.Errorf("find the QEMU of host %s: none runs there", host)
}

// Daemon returns the process of a host's colod.
func (l *Lab) Daemon(host string) (pid int, err error) {
	if pid = l.withArg(host, " run --config "+l.configFile(host)+" "); pid == 0 {
		return 0, fmt.Errorf("find the daemon of host %s: none runs there", host)
	}
	return pid, nil
}

// keeper returns the process that restarts a host's colod in place of systemd (keep.go), or 0.
func (l *Lab) keeper(host string) int {
	return l.withArg(host, " lab keep "+l.configFile(host)+" ")
}

// withArg finds the program of ours with these words in its command line.
func (l *Lab) withArg(host, words string) int {
	for _, p := range l.processes(host) {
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
