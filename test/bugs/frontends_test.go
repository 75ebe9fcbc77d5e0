package bugs_test

// bugsOfEveryFrontend returns bugs in the code that the frontends share. Each frontend alone must fail by them.
func bugsOfEveryFrontend() (all []bug) {
	const shared = "internal/middleware/"
	for _, frontend := range []string{"httpmw", "gin", "grpcmw", "auth", "JSON", "Envoy"} {
		test := "TestWays/^" + frontend + "$"
		all = append(all,
			bug{frontend + " charges nothing", shared + "decide.go", "Take(req.Context, p.Rule, p.Key, p.estimatedCost)", "Take(req.Context, p.Rule, p.Key, 0)", "test/conformance", test},
			bug{frontend + " counts the spaces after a scheme", shared + "canonical.go", "trim(value[end:])", "value[end+1:]", "test/conformance", test})
	}
	return all
}
