// Package netfilter puts a VM's network traffic into colod's hands, and gives it back, with links
// and tc filters of the Linux kernel. It carries no frame itself, but for those written to
// [Path.OpenInlet].
//
//	clients -- bridge -- [<uplink>br = veth = <uplink>] -- tc -- [tap] -- VM
//
// A path has two hooks. The VM's hook is the ingress of the tap: frames from the VM. The clients'
// hook is the ingress of the uplink: frames to the VM. A hook is open (every frame is redirected to
// the other device) or closed (every frame is dropped, after packet sockets on the device have seen
// it). The [Mode] says which is which:
//
//	mode       VM's hook     clients' hook
//	Pass       open          open
//	Steal      closed        open
//	StealBoth  closed        closed
//	Mute       closed        closed
//
// A [Detour] takes the frames other than TCP out of the way to the tap, in any mode.
//
// A queue that gives the VM one request at a time (rejected in docs/decisions/README.md) would
// belong between the uplink and the tap, in StealBoth. Mirroring begins at the tap, so a held
// request is in neither copy and is not acknowledged, and the rules for input and output could
// stay. But held requests would be lost with the primary's host, and the VM would get no input
// while colod is down.
//
// The one invariant: a frame of the VM never gets past a closed hook, whoever dies. The filters are
// the kernel's and outlive the process; there is no address and no IPv6 on the devices, so that the
// host sends nothing on them either; devices are up only while filters are on them.
//
// # Why no frame passes twice, and none escapes
//
// On each hook a drop has priority 1 and a redirect priority 2, and the first rule that matches
// decides. A frame meets the list of rules as it stands at one instant (the kernel changes it by
// one pointer, under RCU).
//
//   - Closing adds the drop, then removes the redirect behind it. The list goes {redirect}, {drop,
//     redirect}, {drop}: the adding is the instant of the change; before it frames pass once, after
//     it none passes.
//   - Opening adds the redirect behind the drop, then removes the drop. The list goes {drop},
//     {drop, redirect}, {redirect}: the removing is the instant of the change.
//   - No list is ever empty, so that no frame reaches the host's own network stack, which would do
//     nothing with it, but would count as a loss that nobody sees.
//   - A process that dies between two of these steps leaves a hook as it was before or after the
//     instant. Open sees a rule too many and closes both hooks.
//
// In a change of both hooks, closing goes before opening, and the VM's hook is closed first and
// opened last. So the VM's output never leaves in a mode that is neither the old nor the new one.
// By transition:
//
//   - Pass to Steal: one instant on the VM's hook. What was seen by a packet socket before it has
//     left by itself and must not be sent again; what came after it waits for the caller. Socket
//     frames carry the kernel's time, but the instant lies somewhere within the call, and a frame
//     which another processor handles at that time can still meet the old list. Which frames have
//     left is known exactly by a packet socket on the uplink, which sees them as outgoing (package
//     afpacket, Seam).
//   - Steal to Pass: the same instant backwards. The caller stops sending first; frames seen before
//     the first one that the uplink's socket sees as outgoing are its to send. A caller that sends
//     on meanwhile sends a few frames twice.
//   - Pass or Steal to StealBoth or Mute: the VM's output closes, then its input. Meanwhile the VM
//     receives input and its output is blocked, as in Steal.
//   - Mute or StealBoth to Steal or Pass: input opens, then output.
//   - StealBoth to Mute and back: nothing changes in the kernel; what differs is whether somebody
//     carries the frames.
//
// # What the bridge keeps
//
// A bridge has settings for each port, and takes some of its own from its ports. A device that
// takes the place of a port gets its settings, VLANs, addresses and groups: the uplink's port from
// an adopted tap, and a tap that is handed over from the uplink's port. Our ports have neither the
// least MTU nor the lowest address, which would become the bridge's.
//
// With STP a bridge makes a new port wait for twice its forward delay. The old port serves the VM
// until then.
//
// # What is undone, and how it is known
//
// Every device that is made or adopted is marked by its alias (`ip link` shows "colod:OWNER"), and
// each change is written to a journal before it is made. The journal is locked while a process
// works on the path. Remove, and after a process was killed Clean, undo what stands in it. Filters
// need no entries: they go with the device, or with its clsact qdisc, which has one.
//
// # Kernel features
//
// tc's clsact qdisc, and for "every frame" the first that the kernel has of: a classic BPF program
// (cls_bpf), cls_u32 without keys, cls_matchall; with act_mirred for the redirect, and, except with
// cls_bpf, act_gact for the drop. A redirect whose target was deleted drops. [Probe] tries all of
// it without touching anything.
package netfilter
