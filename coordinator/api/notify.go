package api

import (
	"context"
	"net/http"
)

// NotifyAnswer is what came of a test message.
type NotifyAnswer struct {
	Tried []NotifyTry `json:"tried"` // one for each way that is configured
}

// NotifyTry is one way that a test message took.
type NotifyTry struct {
	Way    string `json:"way"` // mail, webhook, command
	OK     bool   `json:"ok"`
	Answer string `json:"answer"` // of the receiver, or why there is none
}

// TestNotify sends a test message to everyone who gets messages about the VMs.
func (c *Client) TestNotify(ctx context.Context) (*NotifyAnswer, error) {
	a := new(NotifyAnswer)
	return a, c.do(ctx, http.MethodPost, "/v1/notify/test", nil, a)
}
