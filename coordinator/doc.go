// Package coordinator is the daemon of one host. [Node] starts and stops what a host has once: the
// connections to the other hosts and to the witness, the heartbeats, the API, and the roster of the
// host's VMs. It learns of spare hosts from the registry.
//
// Node decides no roles. Each VM has a state machine for that (package pair), which follows the
// ownership record at the witness. docs/dev/architecture.md has a tour of the whole program.
//
// Go names keep older words: a guest or pair is a VM, a node is a host, the speaker is the primary,
// and the arbiter is the witness. The packages below this folder form four groups.
//
// # What other programs import
//
//   - api: the JSON types of the daemon's API, and a client for it.
//   - config: reads and checks colod.yaml.
//
// All other packages are colod's own parts, and can change in any version.
//
// # What a host has once
//
// Towards the other hosts and the witness:
//
//   - peer: the connections to the other hosts, with mutual TLS.
//   - heartbeat: notices whether another host answers, and on which network paths.
//   - arbiter: the ownership records, and a witness that keeps them in files.
//   - arbiter/etcd: the witness that keeps them in etcd.
//   - registry: what the witness knows of all hosts and VMs.
//   - placement: decides whether a host can run a secondary, and which host should.
//
// Towards people and programs:
//
//   - server: the routes of the API.
//   - web: who may call the API, and the web page.
//   - metrics: the metrics for Prometheus, and their recent history.
//   - notify: messages by mail, webhook or command.
//   - audit: the log of who requested what.
//   - rfb: notices keyboard and mouse input in a VNC connection.
//   - trial: the temporary VM of colod trial.
//   - reach: checks whether a VM or a host answers on the clients' network.
//
// Towards the host's kernel and files:
//
//   - platform: the interfaces through which a driver uses QEMU, the data path and the relay.
//   - host: implements those interfaces on a real host.
//   - statefile: small files that survive a crash.
//   - history: bounded logs of JSON lines.
//   - siteconfig: lays the site's settings over colod.yaml, for the commands.
//
// # What each VM has
//
// Begin with these two:
//
//   - pair: the state machine. It takes events and returns actions, without I/O.
//   - driver: carries out those actions, and turns what happens into events.
//
// The driver uses the rest:
//
//   - session: the connections that two hosts share while they protect the VM.
//   - guest: the virtual hardware that the configuration describes.
//   - guestnet: one data path for each network card.
//   - storage: copies, compares and enlarges the disks, and keeps their snapshots.
//   - backup: offers the disks of one moment to a backup.
//   - cadence: decides when background checkpoints come, with the help of pace and mode.
//   - pace: computes the interval between background checkpoints.
//   - mode: chooses between lockstep and buffered epochs.
//   - tally: counts what checkpoints and divergences cost.
//   - reports: stores divergences, and recordings for colod replay.
//   - supervise: detects a QEMU that hangs or a silent secondary. It checks the host's parts too.
//   - clock: sets the VM's clock through the guest agent.
//   - console: the serial console.
//   - crash: keeps the last moment of a VM whose operating system has crashed.
//   - custody: a QEMU that runs without colod, after a release or before an adoption.
//   - notes: what the state machine must know after a restart of colod.
//
// # The internal packages
//
// Only the daemon uses the packages in internal. These serve the whole host:
//
//   - roster: decides which VMs run here and with which settings, and owns their drivers.
//   - settings: the settings that all hosts of a site share.
//   - rollcall: decides whether a silent host is dead or only cut off.
//   - fencing: decides whether a lost host may be switched off.
//   - witness: moves the running hosts to a new witness.
//   - copies: the order and the speed of copies to other hosts.
//   - carry: prepares the host for a VM of which it has no copy.
//   - events: finds and keeps what colod events shows.
//   - statedir: the small files in state_dir.
//
// These serve one VM:
//
//   - images: the record of each image. Only this package lets a copy overwrite an image.
//   - restart: the stored request to shut the VM down and start it again.
//   - qemucheck: checks that the two QEMUs still fit each other.
//   - pace: judges whether the secondary is too slow. It is not the pace of checkpoints above.
//
// internal/test/sim runs the real state machines and data paths in a simulated site.
package coordinator
