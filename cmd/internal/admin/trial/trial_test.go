package trial

import "testing"

func TestJourneyStaysBelowTheLimitOfEVPN(t *testing.T) {
	if len(journey) >= 5 {
		t.Errorf("the VM's MAC address moves %d times", len(journey))
	}
}
