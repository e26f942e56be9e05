package api

import (
	"context"
	"net/http"
)

// NotifyAnswer is the result of sending a test message.
type NotifyAnswer struct {
	Tried []NotifyTry `json:"tried"` // one item for each configured way of delivery
}

// NotifyTry is one attempt to deliver a test message.
type NotifyTry struct {
	Way    string `json:"way"` // mail, webhook, command
	OK     bool   `json:"ok"`
	Answer string `json:"answer"` // the receiver's answer, or why there is no answer
}

// TestNotify sends a test message to everyone who gets messages about the VMs.
func (c *Client) TestNotify(ctx context.Context) (*NotifyAnswer, error) {
	a := new(NotifyAnswer)
	return a, c.do(ctx, http.MethodPost, "/v1/notify/test", nil, a)
}
