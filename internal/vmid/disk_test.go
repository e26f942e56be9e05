package vmid

import (
	"slices"
	"strings"
	"testing"
)

func TestFindDisk(t *testing.T) {
	const one, two, again = "g-disk1-aaaaaa.qcow2", "g-disk2-bbbbbb.qcow2", "g-disk1-cccccc.qcow2"
	for name, c := range map[string]struct {
		then, now string
		want      []int
	}{
		"one is added":              {"/a", "/a /" + one, []int{0}},
		"the last is removed":       {"/a /" + one, "/a", []int{0, -1}},
		"a middle one is removed":   {"/a /" + one + " /" + two, "/a /" + two, []int{0, -1, 1}},
		"one of the file's is gone": {"/a /b /c", "/a /c", []int{0, -1, 1}},
		"removed, and added again":  {"/a /" + one, "/a /" + again, []int{0, -1}},
		"another host's names":      {"/a /b /" + one, "/x /y /z", []int{0, 1, 2}},
		"one name in two places":    {"/x/disk /y/disk", "/x/disk /y/disk", []int{0, 1}},
		"unknown names":             {"  ", "/a /" + one, []int{0, 1, -1}},
	} {
		var got []int
		then := strings.Split(c.then, " ")
		for i := range then {
			got = append(got, FindDisk(then, i, strings.Fields(c.now)))
		}
		if !slices.Equal(got, c.want) {
			t.Errorf("%s: %v, want %v", name, got, c.want)
		}
	}
}
