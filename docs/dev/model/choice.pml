/*
 * Steps by choice: a living primary gives its secondary up, or leaves the VM to it, while the
 * witness is on or off. After coordinator/pair/remedy.go and waived.go.
 *
 * spare.pml shows that these steps are safe. This model shows that they can be finished: wherever
 * the hosts come to rest, the VM serves its clients if an unprotected one would.
 *
 * The deliberate mistakes, each of which has to be found:
 *
 *   BAD_CUT     the primary cuts the session before it has the record or the waiver
 *   BAD_SILENT  a primary whose session is broken does not ask for the waiver
 *   BAD_END     the secondary ends its copy before it knows that it can waive
 *   BAD_LEAVE   the primary leaves the VM without asking whether the other host reaches the witness
 */

mtype = { guarded, dropping, offering, switching, claiming, alone, follows, ended };

mtype primary = guarded, secondary = follows;
mtype record = guarded;	/* names both; alone: the primary; follows: the secondary */

bool witness;		/* it answers */
bool writable;		/* the secondary's state_dir does */
bool session = true;
bool heir = true;	/* the secondary's note */
bool asked, waived;
bool confirmed;		/* the secondary has read the record for an offer */
bool slow, hung;	/* the judge's verdicts on the secondary, and on the primary's QEMU */
bool broken;		/* the session has ended by a fault, and not by choice */
byte faults;

#define SERVES ((primary == alone || session && secondary == follows) && !hung || secondary == alone)
/* An unprotected VM would not serve either; or nobody has chosen the end of the session, and nothing can make up for it. */
#define EXCUSED (hung || broken && !witness && !writable)

active proctype hosts()
{
	if :: witness = true :: witness = false fi;
	if :: writable = true :: writable = false fi;
	do
	/* Faults and repairs. A witness that fails between its answer and the claim is a second fault of the takeover. */
	:: faults < 4 -> faults++;
		if
		:: slow = true
		:: hung = !hung
		:: session -> session = false; broken = true
		:: !witness || !(confirmed || primary == switching) -> witness = !witness
		:: writable = true
		fi
	:: faults < 4 -> faults = 4

	/* remedy.dropSecondary, handleSwap and handleTimer */
#ifdef BAD_CUT
	:: primary == guarded && slow -> session = false; primary = claiming
#else
	:: primary == guarded && slow -> primary = dropping
#endif
	:: primary == dropping && !witness && !asked -> asked = true
	:: primary == dropping && !session -> primary = claiming
	:: (primary == dropping || primary == claiming) && witness && record == guarded -> record = alone; session = false; primary = alone

	/* suspectSecondary, claimingState.seekWaiver */
	:: primary == guarded && !session && !hung -> primary = claiming
#ifndef BAD_SILENT
	:: primary == claiming && !witness && !asked -> asked = true
#endif
	:: primary == claiming && waived -> primary = alone

	/* remedy.offerTakeover, leave and stay. An offer that is refused changes nothing. */
#ifdef BAD_LEAVE
	:: primary == guarded && hung -> session = false; primary = switching
#else
	:: primary == guarded && hung && witness && secondary == follows -> primary = offering; confirmed = true
#endif
	:: primary == offering -> confirmed = false; session = false; primary = switching

	/* secondaryState.dismiss, findWaiver; and its takeover */
	:: asked && heir && writable -> heir = false
#ifdef BAD_END
	:: asked && secondary == follows -> secondary = ended; session = false
#else
	:: asked && secondary == follows && !heir -> secondary = ended; session = false
#endif
	:: secondary == ended && !heir && !waived -> waived = true
	:: primary == switching && secondary == follows && witness && record == guarded -> record = follows; secondary = alone

	:: timeout -> break
	od;
	assert(!(primary == alone && secondary == alone));
	assert(SERVES || EXCUSED)
}
