package qmp

import (
	"slices"
	"strings"
	"testing"
)

// TestGuestsCannotSuspend: both copies of a VM have the same arguments, and what vm.args says comes
// behind them.
func TestGuestsCannotSuspend(t *testing.T) {
	for machine, device := range map[string]string{
		"pc": "PIIX4_PM", "pc-i440fx-7.2": "PIIX4_PM", "type=pc,usb=off": "PIIX4_PM", "q35": "ICH9-LPC", "pc-q35-7.2,smm=off": "ICH9-LPC", "microvm": "",
	} {
		own := "-global " + device + ".disable_s3=0"
		cfg := QEMUConfig{Machine: machine, Accel: TCG, Args: strings.Fields(own)}
		for _, incoming := range []bool{false, true} {
			args := strings.Join(cfg.args(incoming), " ")
			for _, state := range []string{".disable_s3=1", ".disable_s4=1"} {
				at := strings.Index(args, "-global "+device+state)
				if got := at >= 0; got != (device != "") || got && at > strings.Index(args, own) {
					t.Errorf("%s, incoming %t: %s", machine, incoming, args)
				}
			}
		}
	}
	if !passing["disable_s3"] || !passing["disable_s4"] {
		t.Error("an adopted QEMU without these arguments would not fit")
	}
	if !slices.Equal(SleepArgs("q35"), []string{"-global", "ICH9-LPC.disable_s3=1", "-global", "ICH9-LPC.disable_s4=1"}) {
		t.Error(SleepArgs("q35"))
	}
}
