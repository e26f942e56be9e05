// Package stories tests that colod loses no data. It judges by the image files alone, and believes
// none of the notes that colod keeps about them.
//
// A story is a line of steps, such as "write; cut b; write; shutdown a; on b; start b". It is
// played on a [Site], whose VM writes markers to its disks. The tests here play stories with a
// stand-in for QEMU, and package e2e plays them with real VMs. docs/dev/testing.md says how to run
// them.
//
// # Steps
//
// HOST is a or b. M is a machine: a, b, or the witness w. If a step ends with "!", the next step
// does not wait for it.
//
//	write               The VM saves a marker on each disk. It also does so when it shuts down.
//	cut M, cut all      The power of one machine fails, or of all machines at once.
//	halt HOST           The host shuts down in order.
//	on M, heal          One machine boots, or all machines that are off.
//	backup M            The machine's files are saved.
//	restore w           The witness gets the files of its backup.
//	restore HOST tar|cp|fs all|images|notes
//	                    The host gets files of its backup. tar makes new files with the old times,
//	                    cp writes into the present files, and fs restores the whole file system.
//	damage M NOTE HOW   A file of state_dir, or * for all, becomes missing, empty, cut-off,
//	                    unreadable or old.
//	rot, rot primary    The secondary's image, or the primary's, is damaged, and colod disk verify
//	                    finds the damage.
//	move HOST           The VM is shut down, and the host's image becomes another file.
//	edit HOST           The VM is shut down, and the host's image gets a marker.
//	set-back HOST       The VM is shut down, and the host's image gets the data of its backup.
//	devices             The first disk is a block device.
//	foreign HOST        The host boots with another block device.
//	mount-late HOST     The host boots without its image.
//	replace HOST        colod host remove runs on the other host. If it succeeds, the files that
//	                    colod names are saved, the host is erased, and it joins the site again.
//	start HOST, ...     A command of colod; commands.go lists them.
//
// Only the stand-in plays the seven steps from move to replace.
//
// colod cannot see a change of an image within its lease (docs/dev/resync.md, "Doubt"). So a story
// waits 4 s after a backup for fs, 3.5 s before cp, and 0.6 s before a cut in a story with fs.
//
// # The verdict
//
// At the end all machines are switched on, and the VM is started. If a takeover waits because the
// disks differ, either host is chosen with --force. Each confirmed marker must then be in the
// running VM, or in a kept image that the status names. An image at its own path counts
// while the status asks for a person's decision, or if its disk was removed. A marker may be
// missing if the story has destroyed its last copy, if a person has saved it from a removed host,
// or if colod disk choose, a rollback or a restore has replaced it. The VM must never run without
// one of its disks.
//
// colod must start and come to rest in every story. It may refuse to start the VM without --force
// if no host can show that its images are the newest. The test then logs both hosts' reasons. That
// happens in these cases:
//
//   - The host that ran the VM last was set back, or has lost its history or ledger. The other host
//     is outdated or damaged, or has withdrawn its note.
//   - The witness was set back, and the hosts know a newer ownership record.
//   - A file of the witness is damaged, so that the witness gives no answer.
//
// Every fifth generated story has only ordinary losses. It must end with a protected VM, and need
// no person's decision. Only a power cut in the middle of a change of roles may then leave a kept
// image, or need an operator (docs/dev/arbitration.md, "A switchover").
//
// # The stand-in
//
// Each host is a process with the real daemon and its own boot ID, and a power cut is SIGKILL. The
// stand-in for QEMU answers the block commands of QMP. It copies and replicates over colod's own
// NBD streams. Only the stories with real VMs have etcd, qcow2 images and overlays with data. Only
// there does a power cut lose what was not synced, and does a restored file system keep its old
// ctimes and inodes.
package stories
