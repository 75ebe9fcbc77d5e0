package httpapi

import (
	"net/http"
	"time"
)

// quota is the response of /quota. openapi.yaml describes its fields.
type quota struct {
	Limit    string    `json:"limit"`
	Capacity int64     `json:"capacity"`
	Used     int64     `json:"used"`
	End      time.Time `json:"end"`
}

func (a *api) quota(c call) (reply, error) {
	rule, key, err := a.parseTarget(c.ctx, c.fields, anyLimit)
	if err != nil {
		return reply{}, err
	}
	q, err := a.node.Quota(c.ctx, rule, key)
	if err != nil {
		return reply{}, err
	}
	return reply{status: http.StatusOK, answer: quota{q.Limit.String(), q.Limit.Capacity(), q.Used, q.End}}, nil
}

func (a *api) importQuota(c call) (reply, error) {
	rule, key, err := a.parseTarget(c.ctx, c.fields, anyLimit, "used", "as_of")
	if err != nil {
		return reply{}, err
	}
	used, err := c.fields.intField("used", 0)
	if err != nil {
		return reply{}, err
	}
	asOf, err := c.fields.timeField("as_of")
	if err != nil {
		return reply{}, err
	}
	if err := a.node.ImportQuota(c.ctx, rule, key, used, asOf); err != nil {
		return reply{}, err
	}
	return done(), nil
}

// timeField returns the value of a required field in the format of RFC 3339.
func (o jsonObject) timeField(field string) (time.Time, error) {
	text, _ := o.stringField(field) // after an error, text is empty, and the message below shows the format
	t, err := time.Parse(time.RFC3339, text)
	if err != nil {
		return t, badRequest(field, `expected a date with a time and a zone, such as "2027-01-17T09:30:00Z"`)
	}
	return t, nil
}
