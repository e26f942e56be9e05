package proxy

import (
	"math/rand/v2"
	"testing"

	"colod/compare"
	"colod/internal/frame"
	"colod/internal/test/must"
)

// TestOmittedEnvelopes: the primary gets each descriptor's envelope, whether it was sent or not. It
// is left out only for a primary that has allowed that.
func TestOmittedEnvelopes(t *testing.T) {
	for _, mayOmit := range []bool{false, true} {
		r := rand.New(rand.NewPCG(5, 6))
		receiver := NewDirectLink("b", nil, nil)
		sender := NewDirectLink("a", receiver.Feed, nil)
		sender.mayOmit = mayOmit
		omitted := 0
		for range 5000 {
			want := randomDescriptor(r)
			if want.Flow = r.Uint32N(600); want.Kind == compare.DescribeTCP {
				want.Envelope = frame.Envelope(r.Uint64N(3)<<32 | 1)
			}
			sender.sendDescriptor(&want)
			must.OK(t, sender.flushDirect())
			b, err := receiver.nextMessage()
			must.OK(t, err)
			var got compare.Descriptor
			must.OK(t, parseDescriptor(b[1:], &got, nil))
			must.OK(t, receiver.envelopes.complete(&got, b[0] == msgSameEnvelope))
			if got.Envelope != want.Envelope {
				t.Fatalf("the envelope %x has arrived as %x", want.Envelope, got.Envelope)
			}
			if b[0] == msgSameEnvelope {
				omitted++
			}
		}
		if (omitted > 0) != mayOmit {
			t.Errorf("%d envelopes were left out, and allowed is %t", omitted, mayOmit)
		}
	}
	if new(envelopeCache).complete(&compare.Descriptor{Kind: compare.DescribeTCP}, true) == nil {
		t.Error("a descriptor may repeat an envelope that never came")
	}
}

// TestOmissionIsAgreed: two data paths of this version agree that envelopes may be left out.
func TestOmissionIsAgreed(t *testing.T) {
	p := newPair(t)
	p.protect(0, 1)
	p.on(1, func(px *Proxy) {
		if !px.link.mayOmit {
			t.Error("the secondary sends each envelope")
		}
	})
}
