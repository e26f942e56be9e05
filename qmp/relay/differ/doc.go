// Package differ makes a stream of a VM's memory smaller: of a page that was sent before, it sends
// what has changed in it.
//
// An Encoder and a Decoder keep the same store of pages. The Encoder recognises pages in QEMU's
// migration stream and says which page of the store they resemble; the Decoder only does what it is
// told. So the coding is lossless whatever comes: what the Encoder takes for a page and is none
// costs some bytes, no more. Each block carries the checksum of what it stands for, and is
// compressed if that makes it smaller. Where that does not pay, blocks hold bytes as they are,
// which neither end looks into.
//
// A page that the secondary has already is not sent at all: see Offerer, Finder and Rounds.
//
// The package does no I/O.
package differ
