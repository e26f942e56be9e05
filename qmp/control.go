package qmp

import "context"

// This file has the simple commands to QEMU: those that ask for its state, and those that pause,
// resume, reset or end the VM.

// Status is QEMU's run state.
type Status struct {
	Status  string `json:"status"` // running, paused, colo, inmigrate, postmigrate, shutdown...
	Running bool   `json:"running"`
}

// ColoStatus is the answer to query-colo-status. Its field Reason stays "none" after an error exit
// until the failover is done: rely on events for that.
type ColoStatus struct {
	Mode     string `json:"mode"` // none, primary, secondary
	LastMode string `json:"last-mode"`
	Reason   string `json:"reason"` // none, request, error, processing
}

// MigrationStatus is the part of query-migrate that is used here. In COLO only the status stays
// filled in.
type MigrationStatus struct {
	Status    string        `json:"status"` // "" before any migration; active, device, colo, completed, failed...
	ErrorDesc string        `json:"error-desc"`
	RAM       *MigrationRAM `json:"ram"`
	Throttle  int           `json:"cpu-throttle-percentage"`
}

// MigrationRAM is the progress of a migration's copy of the memory.
type MigrationRAM struct {
	Total       int64 `json:"total"`     // bytes
	Remaining   int64 `json:"remaining"` // bytes
	Transferred int64 `json:"transferred"`
	DirtyRate   int64 `json:"dirty-pages-rate"` // pages a second
	PageSize    int64 `json:"page-size"`
}

// QueryStatus returns the run state.
func (v *QEMU) QueryStatus(ctx context.Context) (Status, error) {
	var s Status
	err := v.mon.Run(ctx, "query-status", nil, &s)
	return s, err
}

// CPUThreads are the threads of the virtual CPUs, by their thread ID on the host.
func (v *QEMU) CPUThreads(ctx context.Context) ([]int, error) {
	var cpus []struct {
		Thread int `json:"thread-id"`
	}
	if err := v.mon.Run(ctx, "query-cpus-fast", nil, &cpus); err != nil {
		return nil, err
	}
	tids := make([]int, len(cpus))
	for i, c := range cpus {
		tids[i] = c.Thread
	}
	return tids, nil
}

// QueryColo returns the COLO mode.
func (v *QEMU) QueryColo(ctx context.Context) (ColoStatus, error) {
	var s ColoStatus
	err := v.mon.Run(ctx, "query-colo-status", nil, &s)
	return s, err
}

// QueryMigrate returns the state of the last or present migration.
func (v *QEMU) QueryMigrate(ctx context.Context) (MigrationStatus, error) {
	var s MigrationStatus
	err := v.mon.Run(ctx, "query-migrate", nil, &s)
	return s, err
}

// Stop pauses the vCPUs. In COLO the next checkpoint silently undoes it.
func (v *QEMU) Stop(ctx context.Context) error { return v.mon.Run(ctx, "stop", nil, nil) }

// Cont starts the vCPUs again.
func (v *QEMU) Cont(ctx context.Context) error { return v.mon.Run(ctx, "cont", nil, nil) }

// Quit ends QEMU at once, with a SHUTDOWN event of reason host-qmp-quit: a planned end.
func (v *QEMU) Quit(ctx context.Context) error { return v.mon.Run(ctx, "quit", nil, nil) }

// SystemPowerdown presses the VM's power button; the guest's operating system decides what happens.
// A VM that is suspended to RAM would not notice that, so it is woken first.
func (v *QEMU) SystemPowerdown(ctx context.Context) error {
	_ = v.mon.Run(ctx, "system_wakeup", nil, nil) // refused if the VM is not suspended
	return v.mon.Run(ctx, "system_powerdown", nil, nil)
}

// SystemReset presses the VM's reset button.
func (v *QEMU) SystemReset(ctx context.Context) error {
	return v.mon.Run(ctx, "system_reset", nil, nil)
}
