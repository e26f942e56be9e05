// Package statedir reads and writes the small files that a host keeps for itself and for each VM.
package statedir
