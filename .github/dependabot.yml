version: 2
updates:
  # One pull request updates all modules, because they require each other. It comes only monthly,
  # because each newer requirement forces an upgrade on Shoal's users.
  - package-ecosystem: gomod
    directories: [/, /cmd/demo, /cmd/shoal, /contrib/*, /examples/*, /test/bench, /test/conformance, /test/integration, /tools]
    schedule:
      interval: monthly
    groups:
      go:
        patterns: ["*"]
    ignore:
      - dependency-name: github.com/shoal-dev/shoal*
      # contrib/gatewaymw requires the oldest version that works, and test/integration tests with it.
      - dependency-name: github.com/grpc-ecosystem/grpc-gateway/v2
        update-types: [version-update:semver-minor]
  - package-ecosystem: github-actions
    directory: /
    schedule:
      interval: monthly
    groups:
      actions:
        patterns: ["*"]
