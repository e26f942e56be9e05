// Package coordinator is the daemon of one host. [Daemon] makes the parts that a host has once,
// starts and stops them, and collects their status. It decides no roles. Each VM has a state
// machine for that, which follows the ownership record at the witness. docs/dev/architecture.md has
// a tour of the whole program.
//
// The folders below are listed from the top down, and each imports only folders from lower lines.
//
//   - sim: runs the real state machines and data paths in a simulated site.
//   - server, client: the routes of the API and the web page, and how commands use that API.
//   - roster: decides which VMs run here and with which settings, and owns their drivers.
//   - driver, trial: what each VM has, such as its storage, network cards and session. The driver
//     carries out the actions of the state machine. trial is the temporary VM of colod trial.
//   - health: verdicts, alerts, the timeline, metrics, notifications and the audit log.
//   - peer: the other hosts, with their links, heartbeats, roll calls and fencing.
//   - host: this host, with its QEMU, network devices, files and systemd.
//   - site: the settings that all hosts share, and the choice of a host for a secondary.
//   - api: the JSON types of the daemon's API, and a client for it.
//   - pair, config: the state machine of a VM, which does no I/O, and the reader of colod.yaml.
//   - witness: the ownership records, etcd, and the registry of all hosts and VMs.
//
// Other programs may import api and config. All other packages can change in any version.
package coordinator
