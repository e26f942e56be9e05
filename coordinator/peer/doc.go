// Package peer connects colod to the other hosts. A [Set] has all that this host knows of them, and
// all connections to them. It reports to one [Handler] what the other hosts send, and when a host
// comes or goes. The package decides nothing about roles.
//
// Each host has one TCP listener, which accepts connections of several classes (see [Class]). They
// use mutual TLS 1.3. The control connection, [Link], carries heartbeats and a bounded stream of
// messages. What another host sends is untrusted input. Its length is bounded before it is read,
// its content is checked, and any fault in it ends the connection, never the service.
//
// # Locks
//
// Set.mu guards what is known of the other hosts. A Set never calls its Handler with that lock
// held. A link holds Link.turn while it reports that a host is up or lost, and the report takes
// rollCall.mu and Set.mu, never both at once. A roll call holds rollCall.mu while it lists the VMs,
// cuts the connection (Link.mu) and reports the loss to the VMs. It releases that lock before it
// calls Link.Lost, which takes Link.turn.
//
// The functions that are given to [Set.IfUp] and [Set.WithStatuses] run under Set.mu. They may take
// Roster.mu and the locks of a driver's mailbox, so whoever holds one must not call the Set.
package peer
