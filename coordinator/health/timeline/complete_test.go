package timeline

import (
	"slices"
	"testing"
	"time"
)

// TestCompleteNight: both hosts miss the witness. Then host a dies with the VM, and later both
// hosts do.
func TestCompleteNight(t *testing.T) {
	var all []Entry
	add := func(second int, author string, f Fact) {
		e := Describe(f)
		e.Time, e.Host = time.Unix(int64(second), 0), author
		all = append(all, e)
	}
	for i, kind := range []Kind{WitnessDown, WitnessDown, WitnessBack, WitnessBack} {
		host := "abab"[i : i+1]
		add(10*(i/2), host, Fact{Kind: kind, Host: host, About: Witness, Detail: "etcd does not answer"})
	}
	add(96, "a", Fact{Kind: HostDown, Host: "a", About: "a"}) // its disk lacks the last seconds
	add(100, "b", Fact{Kind: HostDown, Host: "a", About: "a"})
	add(124, "a", Fact{Kind: HostBack, Host: "a", About: "a"})
	add(125, "a", Fact{Kind: Started, VM: "g", Host: "a", About: "a"})
	add(130, "a", Fact{Kind: Restarted, VM: "g", Host: "a", Cause: QEMUEnded, CauseHost: "a"})
	add(200, "a", Fact{Kind: HostDown, Host: "a", About: "a"})
	add(240, "b", Fact{Kind: Recovered, VM: "g", Host: "b", About: "a", Cause: HostLost, CauseHost: "a"})
	add(300, "b", Fact{Kind: Unprotected, VM: "g"})
	var got []string
	for _, e := range Complete(all) {
		got = append(got, e.What+e.Rest)
	}
	if want := []string{
		"The witness failed for host a and host b: etcd does not answer.",
		"The witness is back for host a and host b. It was away for 10.0 s.",
		"Host a stopped answering.",
		"Host a is back. It was away for 24.0 s.",
		"g started on host a, because it had gone down with host a. It was down for 25.0 s.",
		"g was restarted on host a, because its QEMU on host a ended unexpectedly.",
		"Host a stopped answering.",
		"g booted from its disks on host b, because host a stopped answering. It was down for 40.0 s.",
		"g lost its protection, for an unknown reason.",
	}; !slices.Equal(got, want) {
		t.Errorf("got  %q\nwant %q", got, want)
	}
}
