// Package faults has a table of small faults, one for each safety step, and tests that inject them.
// Each fault must make a cheap test of its own package fail. docs/dev/testing.md has the method.
package faults
