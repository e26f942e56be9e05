package registry

import (
	"reflect"
	"time"
)

// This file decides whether an entry of the registry has changed enough to be written again. A Node
// is what a host publishes about itself at the witness, and a View is what it publishes about one
// VM (registry.go). etcd keeps old revisions, so each write takes space.

// Values that change all the time, such as free memory, are written only at these intervals. At
// that rate they fill some hundred MiB in ten years.
const (
	memoryEvery = time.Hour
	reasonEvery = 10 * time.Minute
)

// Same reports whether n is so like the entry old, which was written before, that it need not be
// written.
func (n Node) Same(old Node) bool {
	if n.Updated.Sub(old.Updated) < memoryEvery || max(n.MemFree, old.MemFree)-min(n.MemFree, old.MemFree) < n.MemTotal/8 {
		old.MemFree = n.MemFree
	}
	old.Updated = n.Updated
	return reflect.DeepEqual(n, old)
}

// Same reports whether v is so like the view old, which was written before, that it need not be
// written. Each checkpoint changes State and Reason of a protected VM, and other hosts do not need
// to know that.
func (v View) Same(old View) bool {
	if v.Protected && old.Protected {
		old.State = v.State
	}
	if v.Updated.Sub(old.Updated) < reasonEvery {
		old.Reason = v.Reason
	}
	if v.Since.Equal(old.Since) {
		old.Since = v.Since
	}
	old.Updated = v.Updated
	return v == old
}
