// Package capture calls a separate program, colod-capture, to read, compare and write packet
// captures.
//
// The library that reads them fills tables of some megabytes when a program starts. Each command of
// colod would wait for that. Package pcap does the work, and only colod-capture links it.
package capture
