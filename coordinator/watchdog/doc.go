// Package watchdog supervises the parts of a program, for programs that were written against an
// earlier release. colod itself does not use it.
//
// A checked part has a function that is called periodically and must succeed within a limit. A
// pushed part must call [Handle.Beat] within its limit. After some bad results in a row a part is
// suspect, and after more it has failed. The steps of a failed part run in order, with exponential
// backoff. A [Guard] limits the rate of actions of all parts together.
//
// [Core] makes the decisions and has no clock or goroutine. [Watchdog] runs it.
//
// Deprecated: Use package colod/coordinator/supervise.
package watchdog
