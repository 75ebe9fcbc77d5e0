package middleware

import "errors"

// A Setting is a field of a Limit that holds one value. An option for a rule replaces the value
// from New. But of two options in one call the last would win silently: with ClientIP() and
// Header("User"), one address could try the passwords of any number of users.
type Setting uint8

// The settings, each named after its option.
const (
	KeySetting Setting = iota
	CostSetting
	CostBySetting
	CostAfterSetting
	OnlyStatusSetting
	settingCount
)

// MarkSet records that an option sets s. It returns an error if an earlier option of the same call
// has set it.
func (c *Limit[R]) MarkSet(s Setting) error {
	if !c.isSet[s] {
		c.isSet[s] = true
		return nil
	}
	return errors.New([settingCount]string{
		KeySetting:        "there are two keys, and only the last would count; add a rule for each key, or combine them with All or FirstOf",
		CostSetting:       "Cost is given twice, and only the last would count; keep one",
		CostBySetting:     "CostBy is given twice, and only the last would count; add up the costs in one function",
		CostAfterSetting:  "CostAfter is given twice, and only the last would count; add up the costs in one function",
		OnlyStatusSetting: "OnlyStatus is given twice, and only the last would count; list all statuses in one OnlyStatus",
	}[s])
}
