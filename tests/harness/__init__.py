"""The base of all Python tests: processes, ports, waiting, and clients that make one attempt.

Each folder of tests has a symbolic link to this package, so its scripts run without `PYTHONPATH`. Only
`harness.clients` needs more than the standard library.
"""
