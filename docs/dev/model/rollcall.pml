/* Two hosts with two protected VMs lose their link. Time is left out: "timeout" stands for a wait that
   is longer than any claim. With WRONG, a host may take the living other one for dead at any time. */
#define VMS 2
#define BOTH 2
#define other (1 - me)

byte owner[VMS] = BOTH; /* whom the record names */
bit primary[VMS];
bool serves[2], dead[2], fenced[2];

#define better(h, v) (serves[h] && !serves[1 - h] || serves[h] == serves[1 - h] && primary[v] == h)
#define off(h) (dead[h] || fenced[h])

proctype vm(bit me; byte v) {
	if
	:: off(other)
#ifdef BAD_ROLE
	:: primary[v] == me
#else
	:: better(me, v)
#endif
#if defined(WRONG) || defined(BAD_RACE)
	:: true
#endif
	:: timeout
	fi;
	atomic {
		if
		:: !off(me) && owner[v] == BOTH ->
			owner[v] = me;
#ifndef WRONG
			assert(better(me, v) || off(other))
#endif
		:: else -> goto done
		fi
	}
#ifndef BAD_FENCE
	byte i;
	for (i : 0 .. VMS - 1) { /* one record after the other */
		if
		:: owner[i] == me
#ifdef BAD_OPEN
		:: owner[i] == BOTH
#endif
		:: else -> goto done
		fi
	}
#endif
	atomic {
		fenced[other] = true;
		assert(!fenced[me] && owner[0] != other && owner[1] != other)
	}
done:
	skip
}

init {
	byte n;
	atomic {
		select(n : 0 .. 15);
		primary[0] = n & 1; primary[1] = n >> 1 & 1; serves[0] = n >> 2 & 1; serves[1] = n >> 3;
		run vm(0, 0); run vm(0, 1); run vm(1, 0); run vm(1, 1)
	}
	if
	:: dead[0] = true
	:: dead[1] = true
	:: skip
	fi;
	_nr_pr == 1;
	assert(owner[0] != BOTH && owner[1] != BOTH)
}
