package bugs_test

const operatorTable = "TestOperatorLeavesNothingBehind"

// operatorBugs show only while an operator suspends a rule, or watches its metrics.
var operatorBugs = []bug{
	{
		"the recipe for tokens ignores its receipt", "test/conformance/example_tokens_test.go",
		"node.Settle(ctx, both[1].Receipt, answer())", "node.Adjust(ctx, quota, customer, answer()-1)",
		"test/conformance", operatorTable,
	},
	{
		"shadow mode earns penalties", "cluster/take.go",
		"opaque.Rule(r.rule).ForDecisions", "opaque.Rule(r.rule).Compiled",
		"test/conformance", operatorTable,
	},
	{
		"a reset in shadow mode leaves the penalty", "cluster/retry.go",
		"opaque.Rule(rule).Compiled", "opaque.Rule(n.InForce(rule, key)).ForDecisions",
		"test/conformance", "TestPenaltySurvivesTheKillSwitch",
	},
	{
		"the switch off keeps a reservation", "internal/middleware/settle.go",
		"case !p.canSettle():", "case !p.canSettle(), req.RuleInForce(p).Mode() == bucket.Off:",
		"test/conformance", operatorTable,
	},
	{
		"the switch off forgives a higher cost", "cluster/settle.go",
		"case s.original.Free:", "case s.original.Free, s.rule.Mode() == bucket.Off && s.cost > s.original.Tokens:",
		"test/conformance", operatorTable,
	},
	{
		"PeekFirst charges what the switch off let in", "internal/middleware/settle.go",
		"d.Path == bucket.PathOff || ", "",
		"test/conformance", operatorTable,
	},
	{
		"shadow mode cuts TakeAtMost short", "cluster/decision.go",
		"receipt.Waived = r.Tokens - v.Charged", "",
		"test/conformance", operatorTable,
	},
	{
		"shadow mode treats TakeAtMost as Take", "cluster/take.go",
		"AtMost: true", "AtMost: n.InForce(rule, key).Mode() == bucket.Enforce",
		"test/conformance", operatorTable,
	},
	{
		"Adjust skips a key that shadow mode would deny", "cluster/settle.go",
		"s.cost = tokens", "if d, _ := n.Peek(ctx, rule, key, 1); !d.WouldDeny { s.cost = tokens }",
		"test/conformance", operatorTable,
	},
	{
		"every denied Peek is repeated as a Take", "internal/middleware/decide.go",
		" || len(p.Rule.Penalties()) == 0", "",
		"internal/middleware", "TestDeniedPeekIsNotRepeatedAsATake",
	},
}
