package dashboard

import "testing"

// FuzzLoadForm reads any command. An accepted load is within the bounds.
func FuzzLoadForm(f *testing.F) {
	f.Add(encode(firstLoad))
	f.Fuzz(func(t *testing.T, body []byte) {
		var form loadForm
		if decode(body, &form) != nil {
			return
		}
		if l, _, err := form.parse(); err == nil && (min(form.Users, form.Rate) < 1 || form.Users > maxUsers || l.Count > maxLimit) {
			t.Errorf("%+v was accepted", form)
		}
	})
}
