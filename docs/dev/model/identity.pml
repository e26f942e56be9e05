/*
 * A witness and hosts that are set back, and two machines of one name. After coordinator/pair/identity.
 *
 * Machine 0 is host a. Machines 1 and 2 are both called b: 2 is a new installation, and either can
 * have the cable to a. A set of epochs is a set of bits. Each epoch has one confirmed write, so the
 * contents of a disk are such a set too. A swap of the record and a copy are one step each:
 * pair.pml and spare.pml have what lies between. No host remembers a generation here, so nothing
 * rests on the detection of a record that went back.
 *
 * The deliberate mistakes, each of which has to be found:
 *
 *   BAD_NEWER    the primary's disks count as the newer ones, whatever their history
 *   BAD_NAME     a machine starts the VM because the record has its name
 *   BAD_SHARED   no epoch begins when a secondary is named
 *   BAD_FOLLOW   a secondary does not take the primary's history, so an ordinary takeover parts them
 */

#ifndef EPOCHS
#define EPOCHS 6
#endif
#define NOBODY 2
#define NAME(i) (i == 0 -> 0 : 1)

mtype = { off, alone, primary, secondary };
mtype st[3];

typedef Disk {
	byte data;	/* the confirmed writes that it holds */
	byte history;	/* its epochs, and those that a person has dropped */
	byte head;
	bool knows	/* that machine 1 was replaced */
}
typedef Record {
	byte sp, sb;	/* names */
	byte writer;	/* the machine */
	byte tail, head;
	byte history;	/* for the checks only: what a person gives up by overruling it */
	bool replaced
}

Disk disk[3], backup;
Record rec, copy;
byte backedUp = 3;	/* the machine of which backup is */
bool copied;		/* copy is a backup of the witness */
byte wired = 1;		/* which b reaches a */
byte made, given;	/* the number of epochs; the writes that a person has given up */
bool wentBack, meddled;	/* the witness was set back; anything was, or was forced */

inline setDisk(to, from) { to.data = from.data; to.history = from.history; to.head = from.head; to.knows = from.knows }
inline setRecord(to, from) {
	to.sp = from.sp; to.sb = from.sb; to.writer = from.writer; to.tail = from.tail; to.head = from.head;
	to.history = from.history; to.replaced = from.replaced
}

#define REPLACED(i) (i == 1 && (rec.replaced || disk[1].knows))
#define OWN(i)      (rec.writer == i && rec.head == disk[i].head)
#ifdef BAD_NAME
#define MAY_START(i) (rec.sp == NAME(i) || rec.sb == NAME(i) && (disk[i].history & rec.head))
#else
#define MAY_START(i) (!REPLACED(i) && (rec.sp == NAME(i) && (disk[i].head & rec.tail) || rec.sb == NAME(i) && (disk[i].history & rec.head)))
#endif
#ifdef BAD_NEWER
#define COVERS(i,j) (true)
#else
#define COVERS(i,j) (disk[j].head == 0 || (disk[i].history & disk[j].head))
#endif
#define WIRED(i,j) (i == 0 && j == wired || j == 0 && i == wired)

/* Tracker.Stamp and Tracker.BeginAlone: a new epoch, with its write, and the record that names it. */
inline begin(i) {
	rec.tail = disk[i].head;
	disk[i].head = 1 << made; made++;
	disk[i].history = disk[i].history | disk[i].head;
	disk[i].data = disk[i].data | disk[i].head;
	disk[i].knows = disk[i].knows || rec.replaced || i == 2;
	rec.sp = NAME(i); rec.sb = NOBODY; rec.writer = i; rec.replaced = disk[i].knows;
	rec.head = disk[i].head; rec.tail = rec.tail | rec.head; rec.history = disk[i].history | disk[i].data
}

inline claim(i) {
	begin(i); st[i] = alone;
	assert(wentBack || (st[0] == alone) + (st[1] == alone) + (st[2] == alone) == 1)	/* never two primaries */
}

inline step(i, j, k) {
	if
	/* A start from the disks, a takeover, or the loss of the secondary. Tracker.catchUp comes first. */
	:: made < EPOCHS && st[i] == off && MAY_START(i) ->
		assert(wentBack || !(st[j] == primary && OWN(j) && NAME(j) == NAME(i)));
		disk[i].history = disk[i].history | rec.tail; claim(i)
	:: made < EPOCHS && (st[i] == primary || st[i] == secondary) && rec.head == disk[i].head && !REPLACED(i) -> claim(i)
#ifdef BAD_FOLLOW
	:: made < EPOCHS && st[i] == secondary && rec.sb == NAME(i) -> claim(i)
#endif

	/* A copy, and the record that names the secondary. */
	:: made < EPOCHS && st[i] == alone && OWN(i) && st[j] == off && WIRED(i, j) && !REPLACED(j) && !(j == 1 && disk[i].knows) ->
		if
		:: COVERS(i, j) ->
			assert((disk[j].data & ~(disk[i].data | disk[k].data | given)) == 0);	/* the only disk with a write stays */
			disk[i].knows = disk[i].knows || j == 2;
#ifdef BAD_SHARED
			disk[i].data = disk[i].data | (1 << made); made++; rec.replaced = disk[i].knows;
#else
			begin(i);
#endif
			rec.tail = rec.head; rec.sb = NAME(j);
#ifdef BAD_FOLLOW
			disk[j].data = disk[i].data;
#else
			setDisk(disk[j], disk[i]);
#endif
			st[i] = primary; st[j] = secondary
		:: else ->
			assert(meddled);	/* histories do not part by failures alone */
			if
			:: given = given | disk[j].data; disk[i].history = disk[i].history | disk[j].head	/* Tracker.Prevail */
			:: skip
			fi
		fi

	/* A person forces a start, and thereby gives up what the record knows. */
	:: made < EPOCHS && st[0] == off && st[1] == off && st[2] == off && !REPLACED(i) ->
		meddled = true; given = given | (rec.history & ~disk[i].data);
		disk[i].history = disk[i].history | rec.tail; claim(i)

	/* The host fails, or finds that the record is not its own. */
	:: st[i] != off -> st[i] = off

	/* The host is backed up, and set back. */
	:: backedUp == 3 -> setDisk(backup, disk[i]); backedUp = i
	:: backedUp == i && st[i] == off -> setDisk(disk[i], backup); meddled = true
	fi
}

active proctype world() {
	atomic { rec.sb = NOBODY; claim(0) };
end:	do
	:: atomic { step(0, 1, 2) }
	:: atomic { step(0, 2, 1) }
	:: atomic { step(1, 0, 2) }
	:: atomic { step(1, 2, 0) }
	:: atomic { step(2, 0, 1) }
	:: atomic { step(2, 1, 0) }
	:: atomic { !copied -> setRecord(copy, rec); copied = true }
	:: atomic { copied -> setRecord(rec, copy); wentBack = true; meddled = true }
	:: wired = 3 - wired
	od
}
