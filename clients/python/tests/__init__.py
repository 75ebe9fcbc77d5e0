"""The tests of the package. TestPythonPackage in test/integration/sidecar runs them."""

import os

if not os.environ.get("SHOAL_URL"):  # the default could be a developer's own sidecar
    raise RuntimeError("start a sidecar with tests/rules.yaml, and set SHOAL_URL to its address")
