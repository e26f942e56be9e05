package image

import (
	"bytes"
	"context"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
)

// This file picks the programs of the lab's VM out of downloaded packages. A tree is the packages'
// files in memory, by path (debian.go).

// program is a program of the VM. Distributions differ in its package, name and directory.
type program struct {
	path     string   // its path in the VM
	packages []string // the first one that apt offers is taken
	names    []string // of its file, in any directory of programs
}

const (
	busyboxPath = "/bin/busybox"
	sshdPath    = "/usr/sbin/sshd"
)

var programs = []program{
	{busyboxPath, []string{"busybox-static", "busybox"}, []string{"busybox"}},
	{sshdPath, []string{"openssh-server"}, []string{"sshd"}},
	{"/usr/bin/redis-server", []string{"redis-server", "valkey-server"}, []string{"redis-server", "valkey-server"}},
	{"/usr/bin/redis-cli", []string{"redis-tools", "valkey-tools"}, []string{"redis-cli", "valkey-cli"}},
	{"/usr/bin/iperf3", []string{"iperf3"}, []string{"iperf3"}},
	{"/usr/bin/tcc", []string{"tcc"}, []string{"tcc"}},
	{"/usr/sbin/qemu-ga", []string{"qemu-guest-agent"}, []string{"qemu-ga"}},
}

// applets are the busybox commands that exist as links in the VM.
var applets = strings.Fields(`sh ash cat ls seq sleep echo date ps top ip ping ping6 wc dd sha256sum md5sum mkdir rm cp mv
	touch grep head tail tee true false yes stty uname uptime dmesg free kill killall poweroff reboot halt mount umount vi
	less env id hostname nc wget sync stat tr cut awk sed sort test [ expr printf find netstat du df ln chmod usleep tty
	init od cmp readlink basename dirname xargs which time timeout`)

// bootApplets are the applets without which the VM cannot start or shut down.
var bootApplets = []string{"init", "sh", "true", "reboot"}

// sshdHelper matches the paths that are compiled into sshd of the programs that it starts for each
// connection: sshd-session since OpenSSH 9.8, and sshd-auth since 10.0.
var sshdHelper = regexp.MustCompile(`(/[\w./-]+/sshd-[a-z]+)\x00`)

// programPackages returns the packages of all programs and of their libraries.
func programPackages(ctx context.Context) ([]string, error) {
	var all, chosen []string
	for _, p := range programs {
		all = append(all, p.packages...)
	}
	offered, err := offeredPackages(ctx, all)
	if err != nil {
		return nil, err
	}
	for _, p := range programs {
		i := slices.IndexFunc(p.packages, func(name string) bool { return slices.Contains(offered, name) })
		if i < 0 {
			return nil, notOffered(p.names[0], p.packages)
		}
		chosen = append(chosen, p.packages[i])
	}
	return closure(ctx, chosen, isLibrary)
}

// find returns the program's path in the packages.
func (p program) find(tree map[string]file) (string, error) {
	for _, name := range p.names {
		for _, dir := range []string{"/usr/bin/", "/usr/sbin/"} {
			if at, ok := resolve(tree, dir+name); ok {
				return at, nil
			}
		}
	}
	return "", fmt.Errorf("the package %s holds no program %s", strings.Join(p.packages, " or "), p.names[0])
}

// collectPrograms returns the programs with their helpers and libraries, by their path in the
// VM.
func collectPrograms(tree map[string]file) (map[string][]byte, error) {
	files := map[string][]byte{}
	var sources []string
	for _, p := range programs {
		at, err := p.find(tree)
		if err != nil {
			return nil, err
		}
		files[p.path] = tree[at].data
		sources = append(sources, at)
	}
	for _, m := range sshdHelper.FindAllSubmatch(files[sshdPath], -1) {
		helper := string(m[1])
		at, ok := resolve(tree, helper)
		if !ok {
			return nil, fmt.Errorf("sshd needs %s, which is in none of the packages", helper)
		}
		files[helper] = tree[at].data
		sources = append(sources, at)
	}
	for _, applet := range bootApplets {
		if !bytes.Contains(files[busyboxPath], []byte("\x00"+applet+"\x00")) {
			return nil, fmt.Errorf("this system's busybox is built without the command %s", applet)
		}
	}
	libs, err := libraries(tree, sources)
	maps.Copy(files, libs)
	return files, err
}
