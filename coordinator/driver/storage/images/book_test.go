package images

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"colod/coordinator/pair/identity"
	"colod/deploy/lab/volume"
	"colod/internal/test/must"
	"colod/internal/test/need"
	"colod/internal/test/syncwatch"
	"colod/internal/util/statefile"
	"colod/qmp/disk"
)

func (s *scene) record() *record { return &s.b.note.Files[0] }

func (s *scene) useDisks(names ...string) { s.b.disks = names; s.b.restart() }

func (s *scene) writeLease(boot string, cut ...File) {
	lease := aloneLease{s.b.history.Head(), cut, Lease{time.Now().Add(time.Hour).UnixNano(), boot}}
	must.OK(s.b.t, statefile.Write(s.b.locateLease(), leaseKind, lease))
}

// bookSteps are further steps of a scene, all on host b.
var bookSteps = map[string]func(*scene){
	"delete":       func(s *scene) { os.Remove(s.b.path("system")) },
	"rename":       func(s *scene) { os.Rename(s.b.path("system"), s.b.path("other")); s.useDisks("other") },
	"other-path":   func(s *scene) { s.useDisks("other") },
	"replace-now":  func(s *scene) { book := s.b.Book; s.b.moveImage("system"); s.b.Book = book },
	"loop":         func(s *scene) { os.Remove(s.b.path("system")); os.Symlink("system", s.b.path("system")) },
	"older":        func(s *scene) { os.Chtimes(s.b.path("system"), time.Time{}, time.Unix(9, 0)) },
	"add-disk":     func(s *scene) { s.useDisks("system", "data") },
	"fill-disk":    func(s *scene) { s.b.write("data", "data") },
	"drop-disk":    func(s *scene) { s.useDisks("system") },
	"swap-disks":   func(s *scene) { s.useDisks("data", "system") },
	"shared":       func(s *scene) { s.b.Layout.Disks[len(s.b.disks)-1].Kind = disk.Shared },
	"qcow2":        func(s *scene) { s.b.Layout.Disks[0].Format = disk.QCOW2 },
	"lose-record":  func(s *scene) { os.Remove(locateNote(s.b.Layout)); s.b.restart() },
	"lose-history": func(s *scene) { s.b.history = identity.History{}; s.b.NoteOwn(new(identity.Report)); s.b.Save() },
	"unused":       func(s *scene) { s.record().Used = false },
	"longer":       func(s *scene) { s.record().Length++ },
	"other-volume": func(s *scene) { s.record().Device++ },
	"late-change":  func(s *scene) { s.b.WasChanged = func() bool { return true } },
	"ledger-copy":  func(s *scene) { must.OK(s.b.t, s.b.Layout.BeginCopy("s", "a")) },
	"behind":       func(s *scene) { must.OK(s.b.t, s.b.Layout.LeftBehind("a")) },
	"take-over":    func(s *scene) { must.OK(s.b.t, s.b.Layout.Promoting()) },
	"commit":       func(s *scene) { must.OK(s.b.t, s.b.Layout.Committed()) },
	"next-epoch":   func(s *scene) { s.b.begin("4.b") },
	"unheard": func(s *scene) {
		s.b.history.Unheard = identity.Cut
		s.b.NoteOwn(&identity.Report{History: s.b.history})
		s.b.Save()
	},
	"damaged":       func(s *scene) { s.b.NoteDamage("b"); s.b.Save() },
	"a-blames-a":    func(s *scene) { s.a.NoteDamage("a") },
	"a-blames-b":    func(s *scene) { s.a.NoteDamage("b") },
	"keep":          func(s *scene) { s.Keep = true },
	"shut-down":     func(s *scene) { s.b.NoteShutdown() },
	"begin":         func(s *scene) { s.b.BeginLaunch() },
	"not-opened":    func(s *scene) { s.b.NoteOwnWrites() },
	"boot":          func(s *scene) { s.b.boot("5.b") },
	"boot-again":    func(s *scene) { s.b.boot("6.b") },
	"adopt":         func(s *scene) { s.b.restart(); s.b.NoteAdopted() },
	"measure":       func(s *scene) { s.b.Measure() },
	"copy":          func(s *scene) { s.b.copyFrom(s.a, false) },
	"lease":         func(s *scene) { s.writeLease("earlier") },
	"cut-lease":     func(s *scene) { s.writeLease("earlier", statFile(s.b.path("system")), File{Modified: 1 << 62}) },
	"set-back":      func(s *scene) { os.Chtimes(s.b.path("system"), time.Time{}, time.Unix(0, s.record().Modified)) },
	"protect":       func(s *scene) { s.a.NoteLeft(); s.b.protect(s.a, "3.ba") },
	"odd-lease":     func(s *scene) { s.writeLease("") },
	"no-records":    func(s *scene) { s.hasNoRecords = true },
	"no-history":    func(s *scene) { s.hasNoHistory = true },
	"no-session":    func(s *scene) { s.hasNoSession = true },
	"own-holder":    func(s *scene) { s.b.history.Holders = s.b.history.Holders[1:] },
	"old-history":   func(s *scene) { s.b.history.Epochs = s.b.history.Epochs[:2] },
	"a-has-none":    func(s *scene) { s.a.Layout.Disks[0].Kind = disk.Shared },
	"lose-ledger":   func(s *scene) { os.Remove(s.b.path("state/ledger.json")) },
	"cut-disks":     func(s *scene) { must.OK(s.b.t, s.b.CutDisks(0)) },
	"cut-later":     func(s *scene) { must.OK(s.b.t, s.b.CutDisks(2)) },
	"cut-second":    func(s *scene) { must.OK(s.b.t, s.b.CutDisks(1)) },
	"stray":         func(s *scene) { s.b.write("undamaged", "x") },
	"former":        func(s *scene) { s.b.write("system.former", "x") },
	"was-unheard":   func(s *scene) { s.record().Unheard = identity.Cut; s.b.Save() },
	"peek":          func(s *scene) { s.b.kept.made.Store(time.Now().Add(keptAge).UnixNano()) },
	"listing":       func(s *scene) { s.b.kept.isListing.Store(true) },
	"later":         func(s *scene) { s.b.kept.made.Store(0) },
	"no-directory":  func(s *scene) { s.useDisks("absent/system") },
	"bad-directory": func(s *scene) { s.useDisks("system/system") },
	"make-way":      func(s *scene) { c := s.plan(); _ = s.b.MakeWay(c, s.b.Judge(c)) },
	"blank-disk":    func(s *scene) { s.b.write("data", "") },
	"third-disk":    func(s *scene) { s.b.write("third", "x"); s.useDisks("system", "third") },
	"first-shared":  func(s *scene) { s.b.Layout.Disks[0].Kind = disk.Shared },
	"rename-first":  func(s *scene) { os.Rename(s.b.path("data"), s.b.path("other")); s.useDisks("other", "system") },
	"keep-aside":    func(s *scene) { s.b.Layout.KeepAside() },
	"drop-former":   func(s *scene) { _ = s.b.DropFormer() },
	"spare":         func(s *scene) { s.b.spare = []File{statFile(s.b.path("system.former"))} },
	"bad-second":    func(s *scene) { s.useDisks("system", "system/data") },
	"bad-removed":   func(s *scene) { s.b.note.Removed = []record{{Inode: 1, Path: s.b.path("system/gone")}} },
	"other-mount":   func(s *scene) { s.record().Mount = s.b.path("pool") },
	"damage-record": func(s *scene) { s.b.write("state/files.json", "x") },
	"no-record":     func(s *scene) { os.Remove(locateNote(s.b.Layout)) },
	"had-vm":        func(s *scene) { s.b.HadVM, s.b.History = true, s.b.history; s.b.Book = Open(s.b.Options) },
	"block-record":  func(s *scene) { os.Remove(locateNote(s.b.Layout)); os.Mkdir(locateNote(s.b.Layout), 0o700) },
	"over":          func(s *scene) { s.record().Over = s.b.history.Head() },
	"many-removed": func(s *scene) {
		s.b.note.Removed = slices.Repeat([]record{{Inode: 1}}, 2*maxRemoved)
	},
	"lock": func(s *scene) { // as QEMU does
		f, err := os.Open(s.b.path("system"))
		must.OK(s.b.t, err)
		s.b.t.Cleanup(func() { f.Close() })
		must.OK(s.b.t, unix.FcntlFlock(f.Fd(), unix.F_OFD_SETLK, &unix.Flock_t{Type: unix.F_RDLCK, Start: 101, Len: 1}))
	},
}

func findLast(s *scene) finding { return s.b.examine()[len(s.b.disks)-1] }

func describeWorth(s *scene) any {
	switch w := s.b.Examine(true); {
	case w.Useless:
		return "useless"
	case w.Restored:
		return "restored"
	case w.Lost != "":
		return "lost"
	}
	return "good"
}

// TestBookRules has, for each answer to a question, the scenes that give it, with commas between
// them.
func TestBookRules(t *testing.T) {
	was := sinceBoot
	t.Cleanup(func() { sinceBoot = was })
	sinceBoot = time.Now
	const twoDisks = "end add-disk fill-disk boot end "
	type answers map[any]string
	for name, rule := range map[string]struct {
		ask func(*scene) any
		answers
	}{
		"doubt": {func(s *scene) any { return findLast(s).doubt }, answers{
			"": "edit, restart edit, end rename, end other-volume replace-now, end add-disk, end add-disk fill-disk, end edit shared, end qcow2," +
				"restart late-change lock, restart unused clear, restart unused qcow2, end begin edit not-opened, end launch end",
			doubtChanged: "restart older, restart late-change, end longer, end edit lock, restart qcow2, restart clear," +
				"restart late-change begin restart, end edit begin not-opened, end edit measure, restart begin older not-opened",
			doubtReplaced: "end other-path edit, move, end replace, end replace launch end, replace-now measure end, devices end other-path edit," +
				"end move begin edit not-opened",
			doubtMissing: "end delete",
			doubtUnknown: "lose-record," + twoDisks + "swap-disks," + twoDisks + "drop-disk boot end third-disk boot end add-disk",
			doubtEmpty:   "end delete launch end, end add-disk launch end, end add-disk blank-disk launch end, end clear launch end"}},
		"worth": {describeWorth, answers{
			"good": "lose-record", "useless": "end delete, ledger-copy", "lost": "behind, lose-record clear, end loop, part end launch, end delete launch end",
			"restored": "lose-history lose-record, end replace launch end"}},
		"worth of a new VM": {func(s *scene) any { return s.b.Examine(false).Lost }, answers{"": "end replace"}},
		"published doubt": {func(s *scene) any { return s.b.side().Images.List[0].Doubt }, answers{
			"": "end edit lock", doubtReplaced: "end replace lock"}},
		"listed": {func(s *scene) any { return len(s.b.side().Images.List) }, answers{
			1: "end rename, end replace, end other-path edit, end add-disk shared, end add-disk boot end drop-disk", 1 + maxRemoved: "many-removed",
			2: twoDisks + "drop-disk," + twoDisks + "swap-disks delete," + twoDisks + "rename-first"}},
		"records": {func(s *scene) any { return len(s.b.note.Files) }, answers{
			0: "lose-history damage-record had-vm",
			1: "lose-history no-record had-vm," + twoDisks + "cut-second begin not-opened," + twoDisks + "boot restart cut-second late-change begin"}},
		"first has a gap": {func(s *scene) any { return s.record().Gaps != nil }, answers{
			true: twoDisks + "boot restart boot-again", false: twoDisks + "boot restart first-shared boot-again"}},
		"has a former one": {func(s *scene) any { return statFile(s.b.path("system.former")).Inode != 0 }, answers{
			true:  "end hold launch restart drop-former, end hold launch end launch, former bad-second spare drop-former",
			false: "former spare drop-former, former drop-former"}},
		"strange": {func(s *scene) any { return slices.Contains(s.b.ListStrange(), true) }, answers{
			true: "end replace, end add-disk fill-disk", false: "end, end add-disk shared"}},
		"as left": {func(s *scene) any { return s.b.AreAsLeft() }, answers{
			true: "end", false: "restart, end edit, end move, end other-volume, other-volume end," + twoDisks + "drop-disk boot end add-disk"}},
		"left now": {func(s *scene) any { return s.b.NoteLeft() }, answers{true: ", end adopt, lose-record adopt, replace lock adopt", false: "end, other-volume"}},
		"epoch": {func(s *scene) any { return s.record().Epoch }, answers{
			identity.Epoch("2.ab"): "lose-history, end part", identity.Epoch(""): "shared no-record had-vm",
			identity.Epoch("3.a"): "end copy"}},
		"unheard": {func(s *scene) any { return s.record().Unheard }, answers{identity.Cut: "end unheard", identity.Unheard(""): "end part unheard"}},
		"has a gap": {func(s *scene) any { return findLast(s).record.Gaps != nil }, answers{
			true:  "damaged, end adopt, replace adopt, end add-disk lose-history boot, lease restart boot, part odd-lease restart boot, devices part lease restart boot",
			false: "end damaged, adopt, restart lock boot, part lease restart boot, end copy, end a-blames-a copy, end a-blames-b copy"}},
		"changed beside a trail": {func(s *scene) any { return s.b.Boot(true) }, answers{
			true: "restart shut-down", false: "restart, lose-history lose-record"}},
		"began empty": {func(s *scene) any { return findLast(s).record.Made != 0 }, answers{true: "end add-disk boot", false: twoDisks + ", end clear boot"}},
		"blind": {func(s *scene) any { return s.b.IsBootBlind() }, answers{
			true: "end move boot, end move launch end boot", false: "end boot, lose-record, end move boot end boot-again"}},
		"overlaid":  {func(s *scene) any { return s.b.note.Overlaid }, answers{true: "take-over part commit next-epoch", false: "part, take-over damaged"}},
		"displaced": {func(s *scene) any { return s.b.FindDisplaced() != "" }, answers{true: "delete, delete adopt, loop adopt", false: "end delete, delete shared"}},
		"vanished": {func(s *scene) any { return s.b.CheckMounts() == nil && len(s.b.events) > 0 }, answers{
			true: "end delete, end delete other-mount, delete adopt end", false: "end, end other-path, lose-record delete, devices end delete"}},
		"precious": {func(s *scene) any { return len(s.b.Judge(s.plan()).Precious) }, answers{
			0: "end hold, end copy end keep, end copy end half-copy keep, end delete half-copy keep, end add-disk fill-disk shared",
			1: "end keep, end move keep, end half-copy keep, end copy end lose-history keep, part end ledger-copy, end delete launch edit end keep give-up"}},
		"files": {func(s *scene) any { all, _ := os.ReadDir(s.b.dir); return len(all) - 1 }, answers{
			1: "end launch, end hold launch end copy, end delete half-copy hold launch",
			// the image, the former one, and the reason for that
			3: "end hold launch, end hold launch restart copy, end hold launch end keep launch end copy"}},
		"kept beside others": {func(s *scene) any { return len(s.b.ListKept()) }, answers{
			0: "stray, lose-history lose-record former shared", 1: "end hold launch keep-aside, lose-history lose-record former, part end copy end hold launch end copy",
			2: "part end launch end replace edit launch"}},
		"kept for a status": {func(s *scene) any { return len(s.b.PeekKept(func(list func()) { list() })) }, answers{
			1: "former later", 0: "former peek, former later listing"}},
		"can look for kept ones": {func(s *scene) any { return s.b.EndCopy(s.plan().From) == nil }, answers{
			true: "no-directory, no-history, bad-removed", false: "bad-directory"}},
		"kept as half a copy": {func(s *scene) any { return strings.Contains(s.b.ListKept()[0].Reason, "unfinished") }, answers{
			false: "part end launch, end half-copy replace keep launch"}},
		"reason": {func(s *scene) any { return fmt.Sprintf("%.14s", s.b.Judge(s.plan()).Precious[0]) }, answers{
			"":               "end no-session, end a-has-none",
			"it differs fro": "end move launch fail end",
			"it has writes ": "part end move, part end keep",
			"the VM's disks": "end no-session hold, end copy part end keep give-up, end over keep, end copy end half-copy part keep",
			"it is not the ": "end half-copy replace hold",
			"no copy has fi": "end delete half-copy lose-ledger",
			"host a has sen": "end no-records",
			"host a no long": "end half-copy no-history"}},
		"refusal": {func(s *scene) any {
			c := s.plan()
			err := s.b.MakeWay(c, s.b.Judge(c))
			return fmt.Sprint(err != nil, strings.Contains(fmt.Sprint(err), "disk repair"))
		}, answers{"true false": "devices end hold, part end lock"}},
		"is partial": {func(s *scene) any { return s.record().Partial }, answers{true: "part end make-way", false: "devices part end make-way, end delete hold make-way"}},
		"has ended": {func(s *scene) any { return s.b.note.Ended }, answers{true: "end, block-record end no-record measure restart",
			false: ", lose-history lose-record, replace-now end, shared end"}},
		"use": {func(s *scene) any { return findLast(s).record.Use }, answers{
			identity.Added: "lose-history lose-record cut-disks," + twoDisks + "cut-disks swap-disks",
			identity.InUse: "cut-later", identity.Returned: twoDisks + "cut-second, end cut-disks rename"}},
		"state": {func(s *scene) any { return findLast(s).state }, answers{
			fileInUse: "delete", fileAsLeft: "end rename", fileReplaced: "end plug, devices end delete edit"}},
		"still unheard": {func(s *scene) any { return s.record().Unheard }, answers{identity.Cut: "was-unheard"}},
		"noted doubt":   {func(s *scene) any { return s.record().Doubt }, answers{"": "replace begin, end edit begin"}},
		"changed": {func(s *scene) any { return s.b.Boot(false) }, answers{
			true: "end edit add-disk, part lease restart next-epoch lease, part lease old-history restart," +
				"part lease next-epoch restart, cut-lease part next-epoch restart, cut-lease protect restart, edit cut-lease set-back restart",
			false: "cut-lease restart, cut-lease part restart, own-holder lease restart, end add-disk fill-disk shared boot end"}},
		"has a change time": {func(s *scene) any { return FindLastChange(s.b.Layout) != 0 }, answers{false: "shared, devices"}},
		"kept": {func(s *scene) any { return fmt.Sprint(len(s.b.ListKept()), len(s.b.events)) }, answers{
			"0 0": "end hold launch", "1 0": "part end launch", "1 1": "part end copy end hold launch"}},
	} {
		for want, scenes := range rule.answers {
			for steps := range strings.SplitSeq(scenes, ",") {
				t.Run(name+","+steps, func(t *testing.T) {
					if got := rule.ask(playScene(t, steps)); got != want {
						t.Errorf("%v, want %v", got, want)
					}
				})
			}
		}
	}
}

func TestFileIs(t *testing.T) {
	born, unknown := File{Inode: 1, Born: 5}, File{Inode: 1}
	if !born.Is(unknown) || !unknown.Is(born) || born.Is(File{Inode: 1, Born: 6}) || (File{}).MayBe(File{}) {
		t.Error("a birth counts only where both are known, and what is absent is nothing")
	}
}

func TestBirthNeedsItsMask(t *testing.T) {
	if born := readBirth(&unix.Statx_t{Btime: unix.StatxTimestamp{Sec: 1}}); born != 0 {
		t.Errorf("a file system's placeholder counts: %d", born)
	}
}

func TestLeaseCoversItsOwnBoot(t *testing.T) {
	now := time.Now().UnixNano()
	if l := (Lease{now, "this"}); !l.Covers(now, "this") || l.Covers(now, "next") {
		t.Error("a change since the host's boot can be the VM's only if the lease is of that boot")
	}
}

func TestOnlySyncedLengthsCount(t *testing.T) {
	syncwatch.Run(t, func(w *syncwatch.Watcher) {
		b := playScene(t, "").b
		w.Require(t, b.path("system"), nil, func() error { b.SyncTimes(); return nil })
		_ = w.Fail(b.path("system"), func() error {
			if f := measureFiles(b.Layout)[0]; f.Used || f.Length != 0 {
				t.Errorf("without a sync: %+v", f)
			}
			return nil
		})
		b.Layout.Disks[0].Kind = disk.Shared
		w.Watch(func() { b.SyncTimes(); measureFiles(b.Layout) }, func(path string) bool { t.Errorf("%s is synced", path); return true })
		b.Layout.Disks[0] = disk.Disk{Path: b.dir, Format: disk.QCOW2, Kind: disk.Replicated}
		if f := measureFiles(b.Layout)[0]; f.Used {
			t.Errorf("what cannot be read: %+v", f)
		}
	})
}

// TestOnlyAKnownImageIsCloned: the copy begins from the former image where that is likely to save
// work.
func TestOnlyAKnownImageIsCloned(t *testing.T) {
	need.Root(t)
	dir := t.TempDir()
	v := volume.Volume{File: dir + "/xfs", Dir: dir + "/mount"}
	must.OK(t, v.Make(t.Context(), "xfs", 320<<20))
	defer v.Unmount(t.Context())
	t.Setenv("TMPDIR", v.Dir)
	t.Setenv("GOTMPDIR", v.Dir)
	for steps, want := range map[string]bool{"part end make-way": true, "end replace keep make-way": false} {
		t.Run(steps, func(t *testing.T) {
			if got := statFile(playScene(t, steps).b.path("system")).Inode != 0; got != want {
				t.Errorf("cloned: %t", got)
			}
		})
	}
}
