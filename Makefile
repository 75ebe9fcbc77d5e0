# Shortcuts for the commands in CONTRIBUTING.md. Only ci and nightly need Linux and root.
.PHONY: check clients test long race lint fmt api demo ci nightly

# Run this before you send a change.
check:
	bash .ci/run format api tidy lint test

# Run this too after a change to the clients or the JSON API. It needs Node.js, and micromamba or conda.
clients:
	bash .ci/run clients

test:
	go test work

long:
	bash .ci/run long coverage

race lint:
	bash .ci/run $@

fmt:
	gofmt -w .

api:
	cd tools && GOWORK=off go run ./api >../api.txt

demo:
	go run ./cmd/demo

ci:
	bash .ci/run

nightly:
	bash .ci/nightly
