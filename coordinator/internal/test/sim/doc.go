// Package sim is a deterministic simulation of protected guests: two or three nodes with the real pair machines, the
// real comparison, the real input log and the real data path, and models of all that surrounds them: arbiter, QEMU with
// COLO, guests with TCP, UDP and ICMP servers, clients, the switch, the connections between nodes, clocks.
//
// One seed is one story. Everything that happens follows from it: what clients ask for, how guests differ, which faults
// come when. After every step the invariants of docs/dev/architecture.md are looked at:
//
//   - output alone leaves a node only while the arbiter's record names it as speaker, and nobody as standby but a node that
//     has ended its copy and said that it will not take over; or while the record says that the guest runs there without colod;
//   - no node starts the guest while it runs without colod;
//   - what leaves a protected speaker has been said by the secondary's guest too, or is covered by a checkpoint that the secondary has received;
//   - no acknowledgement of client bytes leaves while the secondary's node has not got them;
//   - each byte of a stream, its beginning and its end are decided once, whoever says them and however often;
//   - a datagram is not sent again by a node that was told of its release;
//   - a guest reads from its disk what it has written, also after a checkpoint or a takeover;
//   - guests get the bytes that clients sent, and no living connection is reset;
//   - histories of the disks do not part unless something was forced or set back, and then no copy overwrites the only disk with a confirmed write;
//   - once faults have stopped, the pair is protected again within bounded time and every client is served.
//
// The models of the surroundings promise no more than the real ones do: an arbiter's write may time out and be applied
// late or never, a connection delivers in order or breaks, the clients' network loses, repeats and reorders.
//
// A failing seed is run again with a story of what happened: go test ./coordinator/internal/test/sim -run TestSeeds -seed N -v.
// Mutations are deliberate faults; TestMutations shows that the checks find each of them.
package sim
