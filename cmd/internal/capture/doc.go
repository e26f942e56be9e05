// Package capture has packet captures read, compared and written by a program of its own,
// colod-capture.
//
// The library that reads them fills tables of some megabytes when a program starts. Each command of
// colod would wait for that. Package pcap does the work, and only that program has it in.
package capture
