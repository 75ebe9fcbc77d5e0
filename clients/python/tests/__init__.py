"""The tests of the package. "make clients" runs them, through TestPythonPackage."""

import os

if not os.environ.get("SHOAL_URL"):  # the default could be a developer's own sidecar
    raise RuntimeError("these tests need a sidecar; run 'make clients' in the repository's root")
