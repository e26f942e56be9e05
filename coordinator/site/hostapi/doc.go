// Package hostapi has the routes and JSON types of the daemon's API that package api does not offer
// to other programs. The daemon and the commands share them.
package hostapi
