// Package sim is a deterministic simulation of a protected VM on two or three hosts. The pair
// machines, the comparison, the input log and the data path are the real code. All that surrounds
// them is a model: the witness, QEMU with COLO, the guest operating system with TCP, UDP and ICMP
// servers, clients, the switch, the connections between hosts, and clocks.
//
// The guest is the simulated operating system inside one copy of the VM. Times are in nanoseconds.
// Read world.go and story.go first.
//
// Three calls schedule nearly everything. world.after runs a function later in any case.
// host.kernel runs it only if the host has power, and host.colod only if the same run of colod is
// still alive. These two wait while the host is paused. world.chance(n) is a failure that occurs
// once in n times while faults are on.
//
// One seed is one story. Everything that happens follows from the seed: what clients ask for, how
// the copies differ, and which faults come when. After every step, these invariants are
// checked:
//
//   - output leaves a host without comparison only while the ownership record names that host as
//     primary, and no secondary but one that has ended its copy and confirmed that it will not take
//     over; or while the record says that the VM runs there without colod;
//   - no host starts the VM while it runs without colod;
//   - what leaves a protected primary has been sent by the secondary too, or is covered by a
//     checkpoint that the secondary has received;
//   - no acknowledgement of client bytes leaves while the secondary's host has not got them;
//   - each byte of a stream, its beginning and its end are decided once, whichever copy sends them
//     and however often;
//   - a datagram is not sent again by a host to which its release was reported;
//   - a guest reads from its disk what it has written, also after a checkpoint or a takeover;
//   - guests get the bytes that clients sent, and no living connection is reset;
//   - histories of the disks do not part unless something was forced or restored from a backup, and
//     then no copy overwrites the only disk with a confirmed write;
//   - once faults have stopped, the VM is protected again within bounded time and every client is
//     served.
//
// The models promise no more than the real things do. A write to the witness may time out, and be
// applied late or never. A connection delivers in order or breaks. The clients' network loses,
// repeats and reorders frames.
//
// A failing seed is run again with a story of what happened: go test
// ./coordinator/sim -run TestSeeds -seed N -v. Mutations are deliberate faults;
// TestMutations shows that the checks find each of them.
package sim
