"""The tests of the package. TestPythonPackage in test/integration/sidecar runs them.

Most need a sidecar at $SHOAL_URL, with the rules of rules.yaml.
"""
