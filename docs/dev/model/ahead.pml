/*
 * Checkpoints of which the primary runs ahead, with the secondary's image and overlays.
 *
 * A guest's state is the list of its choices: a 1, and then one bit per step. So two guests can
 * differ, and a state includes another if that is its prefix. In a step the guest may write its
 * state to the disk's only block and sync it. Its output tells clients both its state and what it
 * has saved. pair.pml has the record and the marks of the data paths. A QEMU or a host that
 * dies simply takes no further step.
 *
 * The deliberate mistakes, each of which has to be found:
 *
 *   BAD_GATE      disk writes of the next epoch do not wait
 *   BAD_OPEN      the gate opens at RECEIVED
 *   BAD_CUT       writes at the gate are sent when the session is cut
 *   BAD_RESUME    covered output is released at the primary's RESUME
 *   BAD_BORDER    output after RESUME counts as covered
 *   BAD_OVERLAYS  a takeover syncs and commits the overlays without waiting for the load
 *   BAD_STATE     a takeover discards a checkpoint that was received
 *   BAD_FAILED    the overlays count after a load that failed
 *   BAD_COMPARE   output is released by agreement after a write was dropped
 */

#define LAST 8		/* states from here on have all three steps */
#define HAS(x, y) (x == y || x >> 1 == y || x >> 2 == y || x >> 3 == y)
#define VIEW (activeOv -> activeOv : (hiddenOv -> hiddenOv : image))
#define RECOVERED (synced -> synced : image)

typedef Guest {
	byte state = 1;
	byte saved = 1		/* its last write */
};
Guest pri, sec;
Guest buffer;			/* the checkpoint */
Guest held;			/* the primary's newest output */
Guest covered;			/* the same at its RESUME */
Guest told;			/* what clients know */

mtype = { running, stopped, loading, emptying, failed, alone, idle, sent, received, loaded };

/* The primary's host. Its own image always has pri.saved. */
mtype p = running;		/* running or stopped */
mtype heard = idle;		/* what its relay knows of the checkpoint */
bool ahead, gate, holding, cutP;
byte request;			/* a write that the relay has not sent */
byte wire;			/* a write on its way */

/* The secondary's host. */
mtype s = running;
mtype answer = idle;		/* how far the checkpoint really is */
bool cutS;
byte image = 1, hiddenOv, activeOv;	/* 0: the overlay is empty */
byte synced;			/* what a start finds with the overlays, once they count */

#define DRAINED (!request && (!wire || cutP))

#ifdef BAD_GATE
#define OPEN true
#elif defined(BAD_OPEN)
#define OPEN (!gate || heard == received)
#else
#define OPEN (!gate)
#endif

#ifdef BAD_RESUME
#define MAY_COVER true
#else
#define MAY_COVER (heard != sent)
#endif

#ifdef BAD_COMPARE
#define MAY_COMPARE true
#else
#define MAY_COMPARE (!cutP)
#endif

#ifdef BAD_OVERLAYS
#define MAY_FREE (s == running || s == stopped || s == loading)
#elif defined(BAD_FAILED)
#define MAY_FREE (s == running || s == stopped || s == failed)
#else
#define MAY_FREE (s == running || s == stopped)
#endif

inline copyGuest(to, from) { to.state = from.state; to.saved = from.saved }

inline stepGuest(g, target, differs) {
	if :: g.state = 2 * g.state :: differs -> g.state = 2 * g.state + 1 fi;
	if :: g.saved = g.state; target = g.state :: skip fi
}

active proctype hosts() {
end:	do
	/* The guests. */
	:: atomic { p == running && DRAINED && pri.state < LAST -> stepGuest(pri, request, false) }
	:: atomic { p == running && DRAINED -> copyGuest(held, pri) }
	:: atomic { s == running && !synced && sec.state < LAST -> stepGuest(sec, activeOv, true) }
	:: atomic { !holding && MAY_COMPARE && (answer == idle || answer == loaded) &&
		HAS(sec.state, held.state) && HAS(sec.saved, held.saved) -> copyGuest(told, held) }

	/* The disk stream. What is on the wire may arrive after the primary's cut. */
	:: atomic { request && !cutP && OPEN -> wire = request; request = 0 }
	:: atomic { request && cutP -> request = 0 }
	:: atomic { wire && !cutS -> hiddenOv = (hiddenOv -> hiddenOv : image); image = wire; wire = 0 }

	/* A checkpoint on the primary's host, from VMSTATE_SEND on. */
	:: atomic { p == running && heard == idle && DRAINED && !cutP ->
		if :: ahead = true :: ahead = false fi;
		p = stopped; holding = true; gate = ahead; heard = sent; answer = sent; copyGuest(buffer, pri) }
	:: atomic { p == stopped && (ahead || heard == loaded) -> p = running; copyGuest(covered, held) }
	:: atomic { heard == sent && answer != sent && !cutP -> heard = received }
	:: atomic { heard == received && answer == loaded && !cutP -> heard = loaded; gate = false }
	:: atomic { holding && p != stopped && MAY_COVER && !cutP ->
#ifdef BAD_BORDER
		copyGuest(covered, held);
#endif
		if :: covered.state > told.state -> copyGuest(told, covered) :: else fi;
		holding = false; covered.state = 1; covered.saved = 1 }
	:: atomic { heard == loaded && !holding -> heard = idle; answer = idle; ahead = false }

	/* The same on the secondary's host. The state may arrive after the primary has died. */
	:: atomic { s == running && answer == sent && !cutS -> s = stopped }
	:: atomic { s == stopped && !cutS -> s = loading; answer = received }
	:: atomic { s == loading -> s = emptying; copyGuest(sec, buffer); buffer.state = 1; buffer.saved = 1 }
	:: atomic { s == emptying -> s = running; hiddenOv = 0; activeOv = 0; answer = loaded }

	/* Faults. Each host cuts the session in its own time, also without a reason. */
	:: atomic { s == loading || s == emptying -> s = failed }
	:: cutS = true
	:: atomic { !cutP ->
#ifdef BAD_CUT
		if :: request -> wire = request; request = 0 :: else fi;
#endif
		cutP = true }

	/* A takeover: sync the overlays, commit them, and leave COLO. */
	:: atomic { cutS && MAY_FREE && !synced -> synced = VIEW }
	:: atomic { synced -> image = VIEW; hiddenOv = 0; activeOv = 0 }
	:: atomic { synced && (s == running || s == stopped) -> s = alone }
#ifdef BAD_STATE
	:: atomic { cutS && s == loading -> s = alone }
#endif

	/* Output commit: a guest that can take over includes all that clients know. */
	:: atomic { s == running || s == stopped || s == alone -> assert(HAS(sec.state, told.state)) }
	/* A guest reads what it has written. */
	:: atomic { s == running || s == stopped || s == alone -> assert(VIEW == sec.saved) }
	/* A confirmed write survives a power cut at any time, also one that the new primary confirms. */
	:: atomic { !HAS(RECOVERED, told.saved) -> assert(HAS(RECOVERED, told.saved)) }
	:: atomic { s == alone && synced -> assert(synced == sec.saved) }
	od
}
