package coordinator

import (
	"context"
	"io"
	"time"

	"colod/coordinator/api"
	"colod/coordinator/config"
	"colod/coordinator/host"
	"colod/coordinator/platform"
)

// This file keeps released names compiling whose definitions have moved to other packages.

// AdoptAnswer is the former name of [api.AdoptAnswer].
//
// Deprecated: Use [api.AdoptAnswer].
type AdoptAnswer = api.AdoptAnswer

// AdoptRequest is the former name of [api.AdoptRequest].
//
// Deprecated: Use [api.AdoptRequest].
type AdoptRequest = api.AdoptRequest

// AuditEntry is the former name of [api.AuditEntry].
//
// Deprecated: Use [api.AuditEntry].
type AuditEntry = api.AuditEntry

// AuditWho is the former name of [api.AuditWho].
//
// Deprecated: Use [api.AuditWho].
type AuditWho = api.AuditWho

// CheckpointRecord is the former name of [api.CheckpointRecord].
//
// Deprecated: Use [api.CheckpointRecord].
type CheckpointRecord = api.CheckpointRecord

// Checkpoints is the former name of [api.Checkpoints].
//
// Deprecated: Use [api.Checkpoints].
type Checkpoints = api.Checkpoints

// Cluster is the former name of [api.Cluster].
//
// Deprecated: Use [api.Cluster].
type Cluster = api.Cluster

// ClusterNode is the former name of [api.ClusterNode].
//
// Deprecated: Use [api.ClusterNode].
type ClusterNode = api.ClusterNode

// DiskCopy is the former name of [api.DiskCopy].
//
// Deprecated: Use [api.DiskCopy].
type DiskCopy = api.DiskCopy

// DiskFault is the former name of [api.DiskFault].
//
// Deprecated: Use [api.DiskFault].
type DiskFault = api.DiskFault

// DiskStatus is the former name of [api.DiskStatus].
//
// Deprecated: Use [api.DiskStatus].
type DiskStatus = api.DiskStatus

// DivergenceInfo is the former name of [api.DivergenceInfo].
//
// Deprecated: Use [api.DivergenceInfo].
type DivergenceInfo = api.DivergenceInfo

// Divergences is the former name of [api.Divergences].
//
// Deprecated: Use [api.Divergences].
type Divergences = api.Divergences

// Event is the former name of [api.Event].
//
// Deprecated: Use [api.Event].
type Event = api.Event

// EventQuery is the former name of [api.EventQuery].
//
// Deprecated: Use [api.EventQuery].
type EventQuery = api.EventQuery

// MaintenanceInfo is the former name of [api.MaintenanceInfo].
//
// Deprecated: Use [api.MaintenanceInfo].
type MaintenanceInfo = api.MaintenanceInfo

// Misfit is the former name of [api.Misfit].
//
// Deprecated: Use [api.Misfit].
type Misfit = api.Misfit

// NodeStatus is the former name of [api.NodeStatus].
//
// Deprecated: Use [api.NodeStatus].
type NodeStatus = api.NodeStatus

// OpRequest is the former name of [api.OpRequest].
//
// Deprecated: Use [api.OpRequest].
type OpRequest = api.OpRequest

// PairStatus is the former name of [api.PairStatus].
//
// Deprecated: Use [api.PairStatus].
type PairStatus = api.PairStatus

// PathInfo is the former name of [api.PathInfo].
//
// Deprecated: Use [api.PathInfo].
type PathInfo = api.PathInfo

// Peer is the former name of [api.Peer].
//
// Deprecated: Use [api.Peer].
type Peer = api.Peer

// PeerPath is the former name of [api.PeerPath].
//
// Deprecated: Use [api.PeerPath].
type PeerPath = api.PeerPath

// Point is the former name of [api.Point].
//
// Deprecated: Use [api.Point].
type Point = api.Point

// Quantiles is the former name of [api.Quantiles].
//
// Deprecated: Use [api.Quantiles].
type Quantiles = api.Quantiles

// ReleaseRequest is the former name of [api.ReleaseRequest].
//
// Deprecated: Use [api.ReleaseRequest].
type ReleaseRequest = api.ReleaseRequest

// Released is the former name of [api.Released].
//
// Deprecated: Use [api.Released].
type Released = api.Released

// ReportStats is the former name of [api.ReportStats].
//
// Deprecated: Use [api.ReportStats].
type ReportStats = api.ReportStats

// SeriesAnswer is the former name of [api.SeriesAnswer].
//
// Deprecated: Use [api.SeriesAnswer].
type SeriesAnswer = api.SeriesAnswer

// SupervisedPart is the former name of [api.SupervisedPart].
//
// Deprecated: Use [api.SupervisedPart].
type SupervisedPart = api.SupervisedPart

// ToleranceUses is the former name of [api.ToleranceUses].
//
// Deprecated: Use [api.ToleranceUses].
type ToleranceUses = api.ToleranceUses

// VMStatus is the former name of [api.VMStatus].
//
// Deprecated: Use [api.VMStatus].
type VMStatus = api.VMStatus

// DataPath is the former name of [platform.DataPath].
//
// Deprecated: Use [platform.DataPath].
type DataPath = platform.DataPath

// HostFacts is the former name of [platform.HostFacts].
//
// Deprecated: Use [platform.HostFacts].
type HostFacts = platform.HostFacts

// NetLink is the former name of [platform.NetLink].
//
// Deprecated: Use [platform.NetLink].
type NetLink = platform.NetLink

// Path is the former name of [platform.Path].
//
// Deprecated: Use [platform.Path].
type Path = platform.Path

// Platform is the former name of [platform.Platform].
//
// Deprecated: Use [platform.Platform].
type Platform = platform.Platform

// Relay is the former name of [platform.Relay].
//
// Deprecated: Use [platform.Relay].
type Relay = platform.Relay

// VM is the former name of [platform.VM].
//
// Deprecated: Use [platform.VM].
type VM = platform.VM

// Host is the former name of [host.Host].
//
// Deprecated: Use [host.Host].
type Host = host.Host

// ErrUnreachable is the former name of [api.ErrUnreachable].
//
// Deprecated: Use [api.ErrUnreachable].
var ErrUnreachable = api.ErrUnreachable

// NewHost returns the platform of the host with this configuration.
//
// Deprecated: Use [host.NewHost].
func NewHost(cfg *config.Config) *Host { return host.NewHost(cfg) }

// RaisePriority raises the scheduling priority of this process.
//
// Deprecated: Use [host.RaisePriority].
func RaisePriority() error { return host.RaisePriority() }

// Client is an [api.Client] whose Record method takes no network card.
//
// Deprecated: Use [api.Client].
type Client struct{ *api.Client }

// NewClient returns a client for the daemon at a unix socket.
//
// Deprecated: Use [api.NewClient].
func NewClient(socket string) *Client { return &Client{api.NewClient(socket)} }

// Record writes a recording of a VM with one network card to w.
//
// Deprecated: Use [api.Client.Record].
func (c *Client) Record(ctx context.Context, pair string, length time.Duration, w io.Writer) (int64, error) {
	return c.Client.Record(ctx, pair, "", length, w)
}

// BeginTrial creates the VM of a trial on this host and on a second host.
//
// Deprecated: Use Begin of [Node.Trial].
func (n *Node) BeginTrial(ctx context.Context, req api.TrialRequest, files io.Reader) (*api.Trial, error) {
	return n.Trial().Begin(ctx, req, files)
}

// LookAtTrial returns the state of the trial's VM and renews its lease.
//
// Deprecated: Use Look of [Node.Trial].
func (n *Node) LookAtTrial(ctx context.Context, req api.TrialLook) (*api.Trial, error) {
	return n.Trial().Look(ctx, req)
}

// KillTrial kills the primary of the trial's VM.
//
// Deprecated: Use Kill of [Node.Trial].
func (n *Node) KillTrial(ctx context.Context) error { return n.Trial().Kill(ctx) }

// EndTrial removes the trial's VM from both hosts.
//
// Deprecated: Use End of [Node.Trial].
func (n *Node) EndTrial(ctx context.Context) error { return n.Trial().End(ctx) }
