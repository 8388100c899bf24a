"""The code that the system tests and the benchmarks share."""

from pathlib import Path

ROOT = Path(__file__).resolve().parents[3]
# The certificates and keys for tests.
TLS = ROOT / "tests/tls"
