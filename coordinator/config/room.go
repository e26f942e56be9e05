package config

import (
	"errors"
	"strings"
)

// This file has the value of the key state.differences. That key says how much of the host's memory
// colod may use to remember the VM's pages, so that a checkpoint sends only what has changed in
// them.

// Room is an amount of memory that makes colod faster: a size, or "auto" for an amount that follows
// from the VM's memory.
type Room int64 // in bytes; 0 is auto, and a negative value is none

const (
	autoRoom = "auto"
	// noRoom is 0M in the file. It cannot be 0, because the zero value means auto.
	noRoom = Room(-1)

	// With auto, colod uses 1/roomPart of the VM's memory, within the bounds below.
	roomPart  = 16
	leastRoom = Size(64 << 20)
	mostRoom  = Size(256 << 20)
)

// ParseRoom reads a value of the configuration.
func ParseRoom(s string) (Room, error) {
	if strings.EqualFold(strings.TrimSpace(s), autoRoom) {
		return 0, nil
	}
	n, err := ParseSize(s)
	switch {
	case err != nil:
		return 0, errors.New(err.Error() + ", or auto")
	case n == 0:
		return noRoom, nil
	}
	return Room(n), nil
}

// For returns the amount for a VM with the given memory.
func (r Room) For(memory Size) Size {
	switch {
	case r < 0:
		return 0
	case r == 0:
		return min(max(memory/roomPart, leastRoom), mostRoom)
	}
	return Size(r)
}

func (r Room) String() string {
	if r == 0 {
		return autoRoom
	}
	return r.For(0).String()
}

// MarshalText writes the value as it stands in the file.
func (r Room) MarshalText() ([]byte, error) { return []byte(r.String()), nil }
