package lab

// BaseRelease is the revision from which all upgrade tests start, and with which the benchmarks
// compare this version. deploy/test/base.sh reads it from this file.
const BaseRelease = "e72ed8ef"
