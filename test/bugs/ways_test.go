package bugs_test

// bugsOfEveryWay returns bugs in the code that the ways in share. Each way alone must fail by them.
func bugsOfEveryWay() (all []bug) {
	const shared = "internal/middleware/"
	for _, way := range []string{"httpmw", "gin", "grpcmw", "auth", "JSON", "Envoy"} {
		test := "TestWays/^" + way + "$"
		all = append(all,
			bug{way + " charges nothing", shared + "decide.go", "Take(q.Context, p.Rule, p.Key, p.tokens)", "Take(q.Context, p.Rule, p.Key, 0)", "test/ways", test},
			bug{way + " counts the spaces after a scheme", shared + "spelling.go", "trim(value[end:])", "value[end+1:]", "test/ways", test})
	}
	return all
}
