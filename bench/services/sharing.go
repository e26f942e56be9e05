package services

import (
	"errors"
	"slices"
	"sync"
	"time"

	"colod/bench/rig"
)

// This file separates the cost of protection from the cost of running two copies on one machine.

// Figures that compare the rates of many clients within one round.
const (
	ShareOfUnprotected = "rate, of unprotected"
	ShareOfTwoAtOnce   = "rate, of two at once"
)

// wantedShare is the goal for ShareOfUnprotected.
const wantedShare = 0.8

// measureTwoAtOnce runs a load on two unprotected VMs at once, each with many clients of its own.
// It records and returns the lower rate, because a protected VM is as fast as its slower copy.
func (r *runner) measureTwoAtOnce(t *rig.TB, l load, first, second *vm) float64 {
	vms, clients := []*vm{first, second}, slices.Max(l.listClients())
	var length time.Duration
	for _, g := range vms {
		g.setIdle(t, false)
		length = max(length, r.prepareRun(t, g, l, clients))
	}
	outcomes, errs := make([]outcome, len(vms)), make([]error, len(vms))
	var running sync.WaitGroup
	for i, g := range vms {
		running.Go(func() { outcomes[i], errs[i] = g.runClients(t, l.name, clients, length) })
	}
	running.Wait()
	t.Must(errors.Join(errs...))
	var rates []float64
	for i, g := range vms {
		g.setIdle(t, true)
		checkOutcome(t, l, TwoAtOnce, outcomes[i])
		rates = append(rates, outcomes[i].computeRate(length))
	}
	t.Logf("%s, %s: %.1f and %.1f operations per second", l.name, TwoAtOnce, rates[0], rates[1])
	r.adder(l.title, TwoAtOnce)(manyRate, "/s", "more", slices.Min(rates))
	return slices.Min(rates)
}

// addShares records the ratios of one round. rates has the rate of many clients, by system.
func (r *runner) addShares(l load, rates map[string]float64) {
	for system, rate := range rates {
		if system == native {
			continue
		}
		add := r.adder(l.title, system)
		if rates[native] > 0 {
			add(ShareOfUnprotected, "", "more", rate/rates[native])
		}
		if rates[TwoAtOnce] > 0 && system != TwoAtOnce {
			add(ShareOfTwoAtOnce, "", "more", rate/rates[TwoAtOnce])
		}
	}
}
