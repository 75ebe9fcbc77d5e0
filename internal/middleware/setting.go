package middleware

import "errors"

// A Setting is a field of a Limit that holds only one value, such as the key. An option of a rule may replace
// the default from New. But two options for one Setting in the same call are an error, because the last would
// win silently. A user who passes both ClientIP() and Header("User") expects two limits, but would get none
// by address.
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
