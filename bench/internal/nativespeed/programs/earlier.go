//go:build ignore

// This program is built in the tree of an earlier revision, and answers for its controller. It reads
// the configuration and then checkpoints, and writes a plan for each. See controller.go.
package main

import (
	"encoding/json"
	"log"
	"os"
	"reflect"
	"time"

	"colod/coordinator/pace"
)

func main() {
	in, out := json.NewDecoder(os.Stdin), json.NewEncoder(os.Stdout)
	var config pace.Config
	if err := in.Decode(&config); err != nil {
		log.Fatal(err)
	}
	c := pace.New(config)
	for in.More() {
		var k struct {
			Now, Cost    time.Duration
			Bytes        uint64
			Rewritten    float64
			pace.Details // those that this revision has
		}
		if err := in.Decode(&k); err != nil {
			log.Fatal(err)
		}
		c.SetRewritten(k.Rewritten)
		c.SetDetails(k.Details)
		c.Checkpoint(k.Now, k.Bytes, k.Cost, 0)
		brakes := reflect.ValueOf(*c).FieldByName("Brakes") // a revision without it never runs ahead
		if err := out.Encode(map[string]any{"Interval": c.Interval(), "Allowed": c.Allowed(), "RunsAhead": brakes.IsValid() && !brakes.Bool()}); err != nil {
			log.Fatal(err)
		}
	}
}
