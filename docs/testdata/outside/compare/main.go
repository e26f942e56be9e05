// This program lets both copies of a VM send one UDP datagram, and prints what the engine decides.
package main

import (
	"fmt"
	"time"

	"colod/compare"
)

func main() {
	compareOutput("equal output", "ping", "ping")
	compareOutput("different output", "ping", "pong")
}

func compareOutput(title, ofPrimary, ofSecondary string) {
	var cfg compare.Config
	engine, describer := compare.NewEngine(cfg), compare.NewDescriber(cfg)
	// The comparison begins with the first checkpoint.
	engine.BeginCheckpoint(0)
	engine.EndCheckpoint(0, 0)
	describer.Reset(0)

	engine.Primary(1, makeDatagram(ofPrimary))
	describer.Secondary(1, makeDatagram(ofSecondary))
	// Between real hosts, the describer's results cross the network.
	for _, flow := range describer.Out().FlowDefs {
		engine.FlowDef(flow.ID, flow.Key)
	}
	for _, descriptor := range describer.Out().Descriptors {
		engine.Descriptor(2, &descriptor)
	}
	engine.Tick(int64(time.Second))
	out := engine.Out()
	fmt.Printf("%s: %d released, %d divergences\n", title, len(out.Releases), len(out.Divergences))
}

// makeDatagram returns a frame from 192.0.2.10, port 7, to 192.0.2.1, port 40000.
func makeDatagram(text string) *compare.Frame {
	buf := make([]byte, 10) // an empty virtio-net header
	buf = append(buf, 2, 0, 0, 0, 0, 1, 2, 0, 0, 0, 0, 10, 8, 0)
	buf = append(buf, 0x45, 0, 0, byte(28+len(text)), 0, 0, 0, 0, 64, 17, 0, 0, 192, 0, 2, 10, 192, 0, 2, 1)
	buf = append(buf, 0, 7, 0x9c, 0x40, 0, byte(8+len(text)), 0, 0)
	f := &compare.Frame{Buf: append(buf, text...)}
	compare.ParseFrame(f.Buf, &f.P)
	return f
}
