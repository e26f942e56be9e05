package timeline

import "context"

// The timeline is the list that colod events shows. A Fact (sentence.go) is one thing that has
// happened, before it is worded. The "raw events" are the daemon's more technical list of a VM's
// changes.

// Teller takes a fact for the timeline, and the fact's text for the raw events and the log. A
// context carries the Teller, so that code which works on a VM can report facts without knowing the
// timeline.
type Teller func(f Fact, raw string)

type tellerKey struct{}

// Attach returns a context whose facts go to tell.
func Attach(ctx context.Context, tell Teller) context.Context {
	return context.WithValue(ctx, tellerKey{}, tell)
}

// Tell reports a fact about the VM that the context belongs to.
func Tell(ctx context.Context, f Fact, raw string) {
	if tell, ok := ctx.Value(tellerKey{}).(Teller); ok {
		tell(f, raw)
	}
}
