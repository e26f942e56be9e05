package compare

// Reconfigure gives a running engine the comparison timeouts (Hold, HoldMax) and the Tolerances of
// cfg. Call it between BeginCheckpoint and EndCheckpoint: it forgets the differences that still
// wait for a tolerance's decision, and the checkpoint releases their frames.
func Reconfigure(e *Engine, cfg Config) {
	e.SetBudget(cfg.Hold)
	e.cfg.HoldMax, e.holdMax = cfg.HoldMax, int64(cfg.HoldMax)
	e.SetTolerances(cfg.Tolerances)
}
