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

// pairName is the name of the lab's VM.
const pairName = "guest"

// nodeConfig is the configuration file of a host, as an operator would write it.
var nodeConfig = template.Must(template.New("colod.yaml").Funcs(template.FuncMap{"q": strconv.Quote}).Parse(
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

// writeNode makes the directory of a host: configuration and certificates.
func (l *Lab) writeNode(node string, authority *certs.Authority) error {
	dir := l.nodeDir(node)
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	id, err := authority.Issue(node, 365*24*time.Hour)
	if err != nil {
		return err
	}
	if err := id.Save(filepath.Join(dir, node+".pem"), filepath.Join(dir, node+".key")); err != nil {
		return err
	}
	ca, err := os.ReadFile(filepath.Join(l.dir, "ca.pem"))
	if err != nil {
		return err
	}
	if err := os.WriteFile(filepath.Join(dir, "ca.pem"), ca, 0o644); err != nil {
		return err
	}
	if err := l.introduceHosts(node); err != nil {
		return err
	}
	return l.writeConfig(node)
}

// introduceHosts tells a host what real hosts know of each other after their setup. The lab boots
// its VM before the other hosts run, and the VM would otherwise get no port for the guest agent.
func (l *Lab) introduceHosts(node string) error {
	if err := os.MkdirAll(l.StateDir(node), 0o700); err != nil {
		return err
	}
	for _, other := range l.Nodes() {
		if other == node || l.state.Releases[other] != "" {
			continue
		}
		if err := os.WriteFile(registry.LocateAgentPortNote(l.StateDir(node), other), nil, 0o600); err != nil {
			return err
		}
	}
	return nil
}

// writeConfig writes the configuration file of a host.
func (l *Lab) writeConfig(node string) error {
	var text strings.Builder
	type peer struct{ Name, Address, Path string }
	var nodes []peer
	for _, n := range l.Nodes() {
		if l.unlisted(n) {
			continue
		}
		p := peer{Name: n, Address: address(replNet, n)}
		if len(l.paths()) > 1 {
			p.Path = address(pathNet, n)
		}
		nodes = append(nodes, p)
	}
	values := map[string]any{
		"Lab": l.Name, "Node": node, "Address": address(replNet, node), "Nodes": nodes, "Endpoints": l.endpoints(), "Unlisted": l.unlisted(node),
		"StateDir": l.StateDir(node), "RunDir": l.runDir(node), "Arbiter": filepath.Join(l.dir, "arbiter"),
		"Timeout": l.state.Timeout, "Interval": heartbeatInterval(l.state.Timeout), "LogLevel": l.state.LogLevel, "Pair": pairName, "Bridge": Bridge, "MoreCards": l.moreCards(),
		"MAC": l.mac(), "PCI": l.state.pci(), "CPU": l.CPU(), "State": l.state, "Disks": l.disks(node), "Encryption": l.state.Encryption, "Tap": "vm0",
	}
	values["VMs"] = listEntries(l, node, values)
	if err := nodeConfig.Execute(&text, values); err != nil {
		return err
	}
	// Read as the daemon will read it: a mistake here is ours, not the user's.
	if _, err := config.Parse(l.configFile(node), []byte(text.String())); err != nil {
		return err
	}
	return os.WriteFile(l.configFile(node), []byte(text.String()), 0o644)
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
	for _, node := range l.Nodes() {
		if err := l.writeConfig(node); err != nil {
			return fmt.Errorf("set tolerances of host %s: %w", node, err)
		}
	}
	return l.save()
}

// unlisted reports whether a host is not in the VM's list of hosts, only in the registry.
func (l *Lab) unlisted(node string) bool { return l.state.Registered && node == NodeC }

func (l *Lab) runDir(node string) string     { return filepath.Join(l.nodeDir(node), "r") }
func (l *Lab) configFile(node string) string { return filepath.Join(l.nodeDir(node), "colod.yaml") }

// Socket is the path of the control socket of a host's daemon.
func (l *Lab) Socket(node string) string { return filepath.Join(l.runDir(node), "api.sock") }

// startPair starts the witness and the daemons of all hosts. They start the VM and protect it by
// themselves.
func (l *Lab) startPair(ctx context.Context) error {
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
	for _, node := range l.Nodes() {
		if err := l.writeNode(node, authority); err != nil {
			return fmt.Errorf("set up host %s: %w", node, err)
		}
	}
	l.progress("starting colod on the hosts " + strings.Join(l.Nodes(), ", ") + ", and the VM on a")
	for _, node := range l.Nodes() {
		if err := l.startDaemon(ctx, node); err != nil {
			return err
		}
		wait := func() error { return l.AwaitState(ctx, "protected") } // before a spare could take the copy
		if node == NodeA {
			wait = func() error { return l.awaitGuest(ctx) } // it starts much faster while nobody copies it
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
func (l *Lab) startDaemon(_ context.Context, node string) error {
	program := l.state.Program
	if other := l.state.Releases[node]; other != "" {
		program = other
	}
	args := []string{program}
	if l.state.NoRestart {
		args = append(args, "run", "--config", l.configFile(node))
	} else {
		args = append(args, "lab", "keep", l.configFile(node))
	}
	_, err := startIn(l.ns(node), l.withBootID(node, args), filepath.Join(l.nodeDir(node), "colod.log"))
	return err
}

// ensureDaemon starts a host's colod if nothing runs it, and tells whether it
// did so.
func (l *Lab) ensureDaemon(ctx context.Context, node string) (started bool, err error) {
	if _, err := l.Daemon(node); err == nil {
		return false, nil
	}
	if pid := l.keeper(node); pid != 0 {
		// It starts the daemon itself, or waits to be told after an orderly end.
		return true, syscall.Kill(pid, syscall.SIGUSR1)
	}
	return true, l.startDaemon(ctx, node)
}

// restartColod ends a host's colod in order and starts it again, as an upgrade
// does.
func (l *Lab) restartColod(ctx context.Context, node string) (string, error) {
	old, err := l.Daemon(node)
	if err != nil {
		return "", err
	}
	if pid := l.keeper(node); pid != 0 {
		err = syscall.Kill(pid, syscall.SIGHUP)
	} else {
		err = syscall.Kill(old, syscall.SIGTERM)
	}
	if err != nil {
		return "", err
	}
	// colod brings its VMs to rest within 15 s (deploy/systemd/colod.service).
	for deadline := time.Now().Add(time.Minute); ; time.Sleep(10 * time.Millisecond) {
		pid, err := l.Daemon(node)
		if err == nil && pid != old {
			return fmt.Sprintf("restarted colod on host %s: process %d after %d", node, pid, old), nil
		}
		if err != nil && l.keeper(node) == 0 {
			if err := l.startDaemon(ctx, node); err != nil {
				return "", err
			}
		}
		if ctx.Err() != nil || time.Now().After(deadline) {
			return "", fmt.Errorf("restart colod on host %s: process %d did not end within a minute", node, old)
		}
	}
}

func orNone(s string) string {
	if s == "" {
		return "unknown: no daemon answers"
	}
	return s
}
