package identity

import (
	"math/rand/v2"
	"strconv"
	"strings"
	"testing"
)

// newSide returns a host with one image, which was left in the newest of its epochs. Both hosts
// were together last in epoch 2.
func newSide(host string, epochs ...Epoch) Side {
	h := History{Epochs: append([]Epoch{"1.a", "2.ab"}, epochs...)}
	h.Holders = []Holder{{Machine{Name: "a"}, "2.ab"}, {Machine{Name: "b"}, "2.ab"}}
	return Side{host, &Report{History: h, Images: &Images{List: []Image{{Epoch: h.Head()}}}}}
}

func (s Side) image() *Image { return &s.Images.List[0] }

// TestProof: host a has continued alone, and copies its disk to b.
func TestProof(t *testing.T) {
	for name, c := range map[string]struct {
		change func(a, b *Side)
		kept   string // a part of the reason; "": the image is overwritten
	}{
		"an ancestor":                       {func(_, _ *Side) {}, ""},
		"after a power cut":                 {func(_, b *Side) { b.image().Open = true }, ""},
		"a source without records":          {func(a, _ *Side) { a.Images = nil }, "has sent no record"},
		"a source that has lost its report": {func(a, _ *Side) { a.Report = nil }, "no longer"},
		"a session that has ended":          {func(a, _ *Side) { *a = Side{} }, ""},
		"hosts that never had histories":    {func(a, b *Side) { a.Floor, a.Holders, b.History, b.image().Epoch = 2, nil, History{}, "" }, ""},

		"another file":                     {func(_, b *Side) { b.image().Doubt = "replaced" }, "replaced"},
		"another file and no session":      {func(a, b *Side) { *a, b.image().Doubt = Side{}, "replaced" }, "replaced"},
		"a file at the path of a new disk": {func(_, b *Side) { b.image().Use = Added }, "no record"},
		"a lost history":                   {func(_, b *Side) { b.History = History{} }, "not known"},
		"a lost history above a floor":     {func(a, b *Side) { a.Floor, b.History = 2, History{} }, "not known"},
		"an old history":                   {func(_, b *Side) { b.image().Epoch = "3.b" }, "has writes"},
		"an old history below a floor":     {func(a, b *Side) { a.Floor, b.image().Epoch = 3, "3.b" }, "has writes"},
		"old notes after a power cut":      {func(_, b *Side) { b.Epochs, b.image().Epoch, b.image().Open = b.Epochs[:1], "1.a", true }, "record is older"},
		"a whole host that was set back":   {func(_, b *Side) { b.Epochs, b.image().Epoch = b.Epochs[:1], "1.a" }, ""},

		"a forced start":                   {func(a, b *Side) { *b = newSide("b", "3.b"); a.Dropped = []Epoch{"3.b"} }, "has writes"},
		"a forced start and an old record": {func(a, b *Side) { b.Epochs, a.Dropped = append(b.Epochs, "3.b"), []Epoch{"3.b"} }, "has writes"},
		"a choice":                         {func(a, b *Side) { *b = newSide("b", "3.b"); a.GivenUp = []Epoch{"3.b"} }, ""},
		"writes after a choice":            {func(a, b *Side) { *b = newSide("b", "3.b"); a.GivenUp, b.image().Epoch = []Epoch{"3.b"}, "4.b" }, "has writes"},

		"a source that was replaced":         {func(a, _ *Side) { a.image().AddGap(Gap{Before: 3}) }, "set back"},
		"a source that was replaced earlier": {func(a, _ *Side) { a.image().AddGap(Gap{Before: 2}) }, ""},
		"a doubt without a gap":              {func(a, _ *Side) { a.Doubted = 3 }, "set back"},
		"a source that knows of its damage":  {func(a, _ *Side) { a.Images.Damaged = "a" }, "damaged"},
		"a source whose damage only b knows": {func(_, b *Side) { b.Images.Damaged = "a" }, "damaged"},
		"a damaged target":                   {func(a, _ *Side) { a.Images.Damaged = "b" }, ""},
		"a disk that was given back":         {func(_, b *Side) { b.image().Use, b.image().Epoch = Returned, "1.a" }, ""},
		"a disk whose older image came back": {func(a, b *Side) {
			a.image().Epoch, b.image().Use = "1.a", Returned
			a.image().Rejoin(&a.History, 3)
		}, "set back"},

		"the loser of a takeover":              {func(_, b *Side) { b.Unheard = Cut }, ""},
		"the last one that ran, before a boot": {func(a, b *Side) { b.Unheard, a.image().Booted = Cut, 3 }, "ran on it last"},
		"a shutdown that the history has":      {func(_, b *Side) { b.Unheard = Ended }, "shut down"},
		"a shutdown that the record has":       {func(_, b *Side) { b.image().Unheard = Ended }, "shut down"},

		"a removed disk gets no copy":        {func(_, b *Side) { b.image().Use, b.image().Doubt = Removed, "replaced" }, ""},
		"a returned disk and no session":     {func(a, b *Side) { *a, b.image().Use = Side{}, Returned }, "removed"},
		"a returned disk that QEMU had open": {func(_, b *Side) { *b.image() = Image{Epoch: "1.a", Use: Returned, Open: true} }, ""},
		"a choice does not name a disk that was out of use": {func(a, b *Side) {
			*b = newSide("b", "3.b")
			a.GivenUp, b.image().Use = []Epoch{"3.b"}, Returned
		}, "has writes"},
		"an ancestor of a source that has booted": {func(a, _ *Side) { a.image().Booted = 3 }, ""},

		"no history, and no floor":      {func(a, b *Side) { a.Holders, b.History, b.image().Epoch = nil, History{}, "" }, "not known"},
		"no history, and a later doubt": {func(a, b *Side) { a.Floor, a.Doubted, a.Holders, b.History, b.image().Epoch = 2, 3, nil, History{}, "" }, ""},
		"an epoch above the floor":      {func(a, b *Side) { *b = newSide("b", "3.b"); a.Floor, a.Holders = 2, nil }, "has writes"},
		"the floor of another VM":       {func(a, b *Side) { *b = newSide("b", "3.b"); a.Floor, a.Holders, a.VM, b.VM = 3, nil, "x", "y" }, "has writes"},

		"a fresh copy of damaged disks":   {func(a, b *Side) { a.Images.Damaged, *b.image() = "a", Image{Epoch: "3.a", Copied: true, Over: "2.ab"} }, ""},
		"a first copy without the memory": {func(_, b *Side) { b.History, *b.image() = History{}, Image{Epoch: "3.a", Copied: true, Open: true} }, ""},
		"the old record of a first copy": {func(a, b *Side) {
			*b = newSide("b", "3.b")
			a.Dropped, *b.image() = []Epoch{"3.b"}, Image{Epoch: "1.a", Copied: true, Open: true}
		}, "has writes"},
	} {
		a, b := newSide("a", "3.a"), newSide("b")
		c.change(&a, &b)
		if got := Judge(b, a, false).Unproven[0]; !strings.Contains(got, c.kept) || (got == "") != (c.kept == "") {
			t.Errorf("%s: kept because %q, want %q", name, got, c.kept)
		}
	}
}

// TestBestImages: the VM was shut down while it was protected. Which host is not to start it?
func TestBestImages(t *testing.T) {
	for name, c := range map[string]struct {
		change func(a, b *Side)
		behind string
	}{
		"equal":                           {func(_, _ *Side) {}, ""},
		"an older history":                {func(a, _ *Side) { *a = newSide("a", "3.a") }, "b"},
		"another file":                    {func(a, _ *Side) { a.image().Doubt = "replaced" }, "a"},
		"other files on both":             {func(a, b *Side) { a.image().Doubt, b.image().Doubt = "replaced", "replaced" }, ""},
		"another file on the newer":       {func(a, _ *Side) { *a = newSide("a", "3.a"); a.image().Doubt = "replaced" }, "b"},
		"another file, and no records":    {func(a, b *Side) { a.image().Doubt, b.Images = "replaced", nil }, "a"},
		"another file, and half a copy":   {func(a, b *Side) { a.image().Doubt, b.Images.Unusable = "replaced", true }, ""},
		"damage that it knows":            {func(_, b *Side) { b.Images.Damaged = "b" }, "b"},
		"damage that the other knows":     {func(a, _ *Side) { a.Images.Damaged = "b" }, "b"},
		"set back to the running VM":      {func(a, _ *Side) { a.image().Open = true }, "a"},
		"an added disk":                   {func(a, _ *Side) { *a.image() = Image{Use: Added} }, ""},
		"a host that has not reported":    {func(a, _ *Side) { a.Report = nil }, ""},
		"parted histories":                {func(a, b *Side) { *a, *b = newSide("a", "3.a"), newSide("b", "4.b") }, ""},
		"another file, and no epochs":     {func(a, b *Side) { a.History, b.History, a.image().Doubt = History{}, History{}, "replaced" }, ""},
		"another file, and damage":        {func(a, b *Side) { a.image().Doubt, b.Images.Damaged = "replaced", "b" }, ""},
		"another file of a removed disk":  {func(a, _ *Side) { a.image().Doubt, a.image().Use = "replaced", Removed }, ""},
		"the same, and damage":            {func(a, b *Side) { a.image().Doubt, a.image().Use, b.Images.Damaged = "replaced", Removed, "b" }, "b"},
		"equal, and no records":           {func(_, b *Side) { b.Images = nil }, ""},
		"neither saw QEMU end":            {func(a, b *Side) { a.image().Open, b.image().Open = true, true }, ""},
		"set back, and half a copy":       {func(a, b *Side) { a.image().Open, b.Images.Unusable = true, true }, ""},
		"a newer image that was replaced": {func(a, b *Side) { a.image().Doubt, b.image().Epoch = "replaced", "1.a" }, "a"},
		"a newer image with a gap":        {func(a, b *Side) { a.image().Gaps, b.image().Epoch = []Gap{{Before: 2}}, "1.a" }, ""},
		"a disk that is given back":       {func(a, b *Side) { a.image().Use, *b.image() = Removed, Image{Epoch: "1.a", Use: Returned} }, "b"},
	} {
		a, b := newSide("a"), newSide("b")
		c.change(&a, &b)
		behind := ""
		for _, pair := range [][2]Side{{a, b}, {b, a}} {
			if Judge(pair[0], pair[1], true).Behind != "" {
				behind += pair[0].Host
			}
		}
		if behind != c.behind {
			t.Errorf("%s: %q is behind, want %q", name, behind, c.behind)
		}
	}
}

func TestOpenImageIsUsualAfterAPowerCut(t *testing.T) {
	a, b := newSide("a"), newSide("b")
	a.image().Open = true
	if why := Judge(a, b, false).Behind; why != "" {
		t.Error(why)
	}
}

// TestAbsentHostMayBeBetter: host a has left the VM in epoch 2, and host b does not answer.
func TestAbsentHostMayBeBetter(t *testing.T) {
	for name, c := range map[string]struct {
		change func(a *Side)
		absent Epoch
		want   bool
	}{
		"no records":                    {func(a *Side) { a.Images = nil }, "2.ab", false},
		"no epochs":                     {func(a *Side) { a.History, a.image().Doubt = History{}, "replaced" }, "", false},
		"damage":                        {func(a *Side) { a.Images.Damaged = "a" }, "2.ab", true},
		"damage, and b is outdated":     {func(a *Side) { a.Images.Damaged = "a" }, "1.a", false},
		"an old record":                 {func(a *Side) { a.image().Epoch = "1.a" }, "2.ab", false},
		"a returned disk":               {func(a *Side) { a.image().Use = Returned }, "2.ab", false},
		"one that b has had for longer": {func(a *Side) { *a.image() = Image{Epoch: "1.a", Use: Returned} }, "2.ab", true},
	} {
		a := newSide("a")
		if c.change(&a); mayBeBehind(a, Holder{Epoch: c.absent}) != c.want {
			t.Errorf("%s: want %v", name, c.want)
		}
	}
}

func TestDoubtfulImagesWaitForTheOtherHost(t *testing.T) {
	s, a, _ := newProtected()
	s.write(a, Record{Ended: true}, Write{})
	a = s.start("a", "A", a.Report().History)
	for doubt, objects := range map[string]bool{"": false, "replaced": true} {
		a.NoteImages(&Images{List: []Image{{Epoch: a.Report().Head(), Doubt: doubt}}})
		if why := a.ObjectToStart(); (why != "") != objects {
			t.Errorf("with the doubt %q: %q", doubt, why)
		}
	}
}

// The secondary's host and the witness are off while the VM is shut down.
func TestShutdownAfterACutIsAnEpoch(t *testing.T) {
	s, a, b := newProtected()
	a.Cut()
	a.End()
	a.Leave()
	if meet(a, b); b.CheckTarget("a") != "" {
		t.Error("writes that no client has seen have made the histories part")
	}
	s.write(a, Record{Ended: true}, Write{})
	if b.Observe(s.record); b.HasLastState() || b.ObjectToStart() == "" {
		t.Error("the secondary's disks pass for those of the shutdown")
	}
	if why := a.ObjectToStart(); why != "" || a.Report().Head() == b.Report().Head() {
		t.Errorf("the primary has epoch %s: %s", a.Report().Head(), why)
	}
}

func TestShutdownWithWritesOnTheirWay(t *testing.T) {
	for _, isBehind := range []bool{false, true} {
		s, a, b := newProtected()
		a.LacksWrites = func() bool { return isBehind }
		a.End()
		a.Leave()
		s.write(a, Record{Ended: true}, Write{})
		meet(a, b)
		if b.Observe(s.record); b.HasLastState() == isBehind || (b.ObjectToStart() != "") != isBehind {
			t.Errorf("b is behind: %t; it has the last state: %t; %q", isBehind, b.HasLastState(), b.ObjectToStart())
		}
		if why := a.ObjectToStart() + a.CheckTarget("b"); why != "" {
			t.Errorf("b is behind: %t; %s", isBehind, why)
		}
	}
}

// However many gaps an image gets, it never forgets one.
func TestGapsOnlyGrow(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	for range 200 {
		var image Image
		var all []Gap
		for range 3 * maxGaps {
			after := random.Uint64N(100)
			all = append(all, Gap{after, after + 2 + random.Uint64N(4)})
			image.AddGap(all[len(all)-1])
		}
		for _, g := range all {
			for gen := g.After + 1; gen < g.Before; gen++ {
				if !image.lacks(Epoch(strconv.FormatUint(gen, 10)+".x")) || len(image.Gaps) > maxGaps {
					t.Fatalf("%v lacks generation %d of %v", image.Gaps, gen, all)
				}
			}
		}
	}
}
