package lab

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"text/template"
	"time"

	"colod/coordinator/config"
	"colod/coordinator/witness/registry"
	"colod/internal/certs"
)

// This file writes the configuration of a lab's hosts, and starts their daemons.

// vmName is the name of the lab's VM.
const vmName = "guest"

// hostConfig is the configuration file of a host, as an operator would write it.
var hostConfig = template.Must(template.New("colod.yaml").Funcs(template.FuncMap{"q": strconv.Quote}).Parse(
	`# Node {{.Node}} of the lab {{.Lab}}.
node: {{.Node}}
listen: {{.Address}}:7420
tls: {ca: ca.pem, cert: {{.Node}}.pem, key: {{.Node}}.key}
state_dir: {{q .StateDir}}
run_dir: {{q .RunDir}}
log: {level: {{.LogLevel}}, format: console}
heartbeat: {interval: {{.Interval}}, timeout: {{.Timeout}}}{{- if .Endpoints}}
arbiter: {etcd: {endpoints: [{{range $i, $e := .Endpoints}}{{if $i}}, {{end}}{{q $e}}{{end}}], ca: ca.pem, cert: {{.Node}}.pem, key: {{.Node}}.key}}
{{- else}}
arbiter: {file: {path: {{q .Arbiter}}, shared: true}}
{{- end}}
{{- if .Unlisted}}
spare: {bridge: {{.Bridge}}, tap: spare{{with .State.QEMU}}, qemu: {{q .}}{{end}}{{with .State.Shim}}, env: {LD_PRELOAD: {{q .}}}{{end}}} # this node is in no pair's list; the registry tells it what it needs
{{- with .State.CDROMs}}
accept: {values: [{{range $i, $cd := .}}{{if $i}}, {{end}}{{q $cd}}{{end}}]}
{{- end}}
pairs: []
{{- else}}
pairs:
{{- range .VMs}}
  - name: {{.Pair}}
    nodes:
{{- range .Nodes}}
      - {name: {{.Name}}, address: "{{.Address}}:7420"{{if .Path}}, paths: ["{{.Path}}:7421"]{{end}}}
{{- end}}
{{- if .MoreCards}}
    networks:
      - {bridge: {{.Bridge}}, tap: {{.Tap}}, mac: "{{.MAC}}"}
{{- range .MoreCards}}
      - {bridge: {{.Bridge}}, tap: {{.Tap}}, mac: "{{.MAC}}"}
{{- end}}
{{- else}}
    network: {bridge: {{.Bridge}}, tap: {{.Tap}}, mac: "{{.MAC}}"{{with .PCI}}, pci: "{{.}}"{{end}}{{if and .State.Own .State.Own.Old}}, model: e1000e{{end}}}
{{- end}}
    vm:
{{- if .State.QEMU}}
      qemu: {{q .State.QEMU}}
{{- end}}
{{- with .State.Machine}}
      machine: {{q .}}
{{- end}}
      accel: {{.State.Accel}}
      cpu: {{q .CPU}}
      smp: {{.State.SMP}}
      memory: {{.State.Memory}}
{{- if .State.Kernel}}
      kernel: {{q .State.Kernel}}
      initrd: {{q .State.Initrd}}
      append: {{q .State.Append}}
{{- end}}
{{- if and .State.Own .State.Own.UEFI}}
      firmware: uefi
{{- end}}
{{- if and .State.Own .State.Own.SCSI}}
      disk_bus: scsi
{{- end}}
{{- if and .State.Own .State.Own.Old}}
      disk_bus: ide
{{- end}}
{{- if and .State.Own (not .State.Own.Old)}}
      args: [-device, virtio-rng-pci] # as colod import writes it
{{- end}}
{{- if .State.Agent}}
      agent: true
{{- end}}
{{- if .State.Crashes}}
      on_crash: reboot
{{- end}}
{{- if .State.Screen}}
      screen: true
{{- end}}
{{- if .State.Shim}}
      env: {LD_PRELOAD: {{q .State.Shim}}} # lets QEMU run COLO without KVM
{{- end}}
{{- if .Disks}}
    disks:
{{- range .Disks}}
      - {path: {{q .Path}}, format: {{.Format}}, size: {{.Size}}, kind: {{.Kind}}}
{{- end}}
{{- end}}
{{- if .State.CDROMs}}
    cdroms:
{{- range .State.CDROMs}}
      - {{q .}}
{{- end}}
{{- end}}
    mode: {{.State.Mode}}
{{- if or .State.Interval .State.LatencyBound}}
    epoch: { {{- with .State.Interval}}interval: {{.}}, {{end}}{{with .State.LatencyBound}}latency_bound: {{.}}{{end -}} }
{{- end}}
{{- with .State.Checkpoint}}
    checkpoint: {{.}}
{{- end}}
{{- if .State.Hold}}
    hold: {min: {{.State.Hold}}, max: 10s}
{{- else if and (eq .State.Accel "tcg") (not .State.Defaults) (not .State.Unaided)}}
    hold: {min: 200ms, max: 1s} # an emulated guest is slow after a checkpoint: its code is translated again
{{- end}}
    state: {encryption: {{.Encryption}}{{with .State.Differences}}, differences: {{.}}{{end}}}
{{- if .State.Tolerances}}
    tolerances:
{{- range .State.Tolerances}}
      - {{.}}
{{- end}}
{{- end}}
{{- end}}
{{- end}}
`))

// writeHost makes the directory of a host: configuration and certificates.
func (l *Lab) writeHost(host string, authority *certs.Authority) error {
	dir := l.hostDir(host)
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	id, err := authority.Issue(host, 365*24*time.Hour)
	if err != nil {
		return err
	}
	if err := id.Save(filepath.Join(dir, host+".pem"), filepath.Join(dir, host+".key")); err != nil {
		return err
	}
	ca, err := os.ReadFile(filepath.Join(l.dir, "ca.pem"))
	if err != nil {
		return err
	}
	if err := os.WriteFile(filepath.Join(dir, "ca.pem"), ca, 0o644); err != nil {
		return err
	}
	if err := l.introduceHosts(host); err != nil {
		return err
	}
	return l.writeConfig(host)
}

// introduceHosts tells a host what real hosts know of each other after their setup. The lab boots
// its VM before the other hosts run, and the VM would otherwise get no port for the guest agent.
func (l *Lab) introduceHosts(host string) error {
	if err := os.MkdirAll(l.StateDir(host), 0o700); err != nil {
		return err
	}
	for _, other := range l.Hosts() {
		if other == host || l.state.Releases[other] != "" {
			continue
		}
		if err := os.WriteFile(registry.LocateAgentPortNote(l.StateDir(host), other), nil, 0o600); err != nil {
			return err
		}
	}
	return nil
}

// writeConfig writes the configuration file of a host.
func (l *Lab) writeConfig(host string) error {
	var text strings.Builder
	type peer struct{ Name, Address, Path string }
	var hosts []peer
	for _, n := range l.Hosts() {
		if l.unlisted(n) {
			continue
		}
		p := peer{Name: n, Address: address(replNet, n)}
		if len(l.paths()) > 1 {
			p.Path = address(pathNet, n)
		}
		hosts = append(hosts, p)
	}
	values := map[string]any{
		"Lab": l.Name, "Node": host, "Address": address(replNet, host), "Nodes": hosts, "Endpoints": l.endpoints(), "Unlisted": l.unlisted(host),
		"StateDir": l.StateDir(host), "RunDir": l.runDir(host), "Arbiter": filepath.Join(l.dir, "arbiter"),
		"Timeout": l.state.Timeout, "Interval": heartbeatInterval(l.state.Timeout), "LogLevel": l.state.LogLevel, "Pair": vmName, "Bridge": Bridge, "MoreCards": l.moreCards(),
		"MAC": l.mac(), "PCI": l.state.pci(), "CPU": l.CPU(), "State": l.state, "Disks": l.disks(host), "Encryption": l.state.Encryption, "Tap": "vm0",
	}
	values["VMs"] = listEntries(l, host, values)
	if err := hostConfig.Execute(&text, values); err != nil {
		return err
	}
	// Read as the daemon will read it: a mistake here is ours, not the user's.
	if _, err := config.Parse(l.configFile(host), []byte(text.String())); err != nil {
		return err
	}
	return os.WriteFile(l.configFile(host), []byte(text.String()), 0o644)
}

// heartbeatInterval is colod's default, or longer with a long timeout: on a host that needs one,
// heartbeats are work.
func heartbeatInterval(timeout time.Duration) time.Duration {
	return max(50*time.Millisecond, timeout/20)
}

// SetHold writes another Options.Hold into the hosts' configuration files; daemons read it when
// they start.
func (l *Lab) SetHold(least time.Duration) error {
	l.state.Hold = least
	return l.SetTolerances(l.state.Tolerances...)
}

// SetTolerances writes rules, each as the configuration has it on one line after
// "- ", into the hosts' configuration files; daemons read them when they start.
func (l *Lab) SetTolerances(rules ...string) error {
	l.state.Tolerances = rules
	for _, host := range l.Hosts() {
		if err := l.writeConfig(host); err != nil {
			return fmt.Errorf("set tolerances of host %s: %w", host, err)
		}
	}
	return l.save()
}

// unlisted reports whether a host is not in the VM's list of hosts, only in the registry.
func (l *Lab) unlisted(host string) bool { return l.state.Registered && host == HostC }

func (l *Lab) runDir(host string) string     { return filepath.Join(l.hostDir(host), "r") }
func (l *Lab) configFile(host string) string { return filepath.Join(l.hostDir(host), "colod.yaml") }

// Socket is the path of the control socket of a host's daemon.
func (l *Lab) Socket(host string) string { return filepath.Join(l.runDir(host), "api.sock") }

// startVM starts the witness and the daemons of all hosts. They start the VM and protect it by
// themselves.
func (l *Lab) startVM(ctx context.Context) error {
	authority, err := certs.NewAuthority("colod lab "+l.Name, 365*24*time.Hour)
	if err != nil {
		return err
	}
	if err := authority.Save(filepath.Join(l.dir, "ca.pem"), filepath.Join(l.dir, "ca.key")); err != nil {
		return err
	}
	if err := l.createWitness(ctx, authority); err != nil {
		return err
	}
	for _, host := range l.Hosts() {
		if err := l.writeHost(host, authority); err != nil {
			return fmt.Errorf("set up host %s: %w", host, err)
		}
	}
	l.progress("starting colod on the hosts " + strings.Join(l.Hosts(), ", ") + ", and the VM on a")
	for _, host := range l.Hosts() {
		if err := l.startDaemon(ctx, host); err != nil {
			return err
		}
		wait := func() error { return l.AwaitState(ctx, "protected") } // before a spare could take the copy
		if host == HostA {
			wait = func() error { return l.awaitVM(ctx) } // it starts much faster while nobody copies it
		} else if l.state.VMs > 1 {
			wait = func() error { _, err := AwaitSite(ctx, l); return err }
		}
		if err := wait(); err != nil {
			return err
		}
	}
	return nil
}

// startDaemon starts colod in a host's namespace: kept running as by systemd,
// unless the lab is to leave what ends.
func (l *Lab) startDaemon(_ context.Context, host string) error {
	program := l.state.Program
	if other := l.state.Releases[host]; other != "" {
		program = other
	}
	args := []string{program}
	if l.state.NoRestart {
		args = append(args, "run", "--config", l.configFile(host))
	} else {
		args = append(args, "lab", "keep", l.configFile(host))
	}
	_, err := startIn(l.ns(host), l.withBootID(host, args), filepath.Join(l.hostDir(host), "colod.log"))
	return err
}

// ensureDaemon starts a host's colod if nothing runs it, and tells whether it
// did so.
func (l *Lab) ensureDaemon(ctx context.Context, host string) (started bool, err error) {
	if _, err := l.Daemon(host); err == nil {
		return false, nil
	}
	if pid := l.keeper(host); pid != 0 {
		// It starts the daemon itself, or waits to be told after an orderly end.
		return true, syscall.Kill(pid, syscall.SIGUSR1)
	}
	return true, l.startDaemon(ctx, host)
}

// restartColod ends a host's colod in order and starts it again, as an upgrade
// does.
func (l *Lab) restartColod(ctx context.Context, host string) (string, error) {
	old, err := l.Daemon(host)
	if err != nil {
		return "", err
	}
	if pid := l.keeper(host); pid != 0 {
		err = syscall.Kill(pid, syscall.SIGHUP)
	} else {
		err = syscall.Kill(old, syscall.SIGTERM)
	}
	if err != nil {
		return "", err
	}
	// colod brings its VMs to rest within 15 s (deploy/systemd/colod.service).
	for deadline := time.Now().Add(time.Minute); ; time.Sleep(10 * time.Millisecond) {
		pid, err := l.Daemon(host)
		if err == nil && pid != old {
			return fmt.Sprintf("restarted colod on host %s: process %d after %d", host, pid, old), nil
		}
		if err != nil && l.keeper(host) == 0 {
			if err := l.startDaemon(ctx, host); err != nil {
				return "", err
			}
		}
		if ctx.Err() != nil || time.Now().After(deadline) {
			return "", fmt.Errorf("restart colod on host %s: process %d did not end within a minute", host, old)
		}
	}
}

func orNone(s string) string {
	if s == "" {
		return "unknown: no daemon answers"
	}
	return s
}
