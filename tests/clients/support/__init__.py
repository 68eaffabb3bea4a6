"""The harness of the tests with real clients: servers, programs in other languages, and the examples of the docs."""

import os
from pathlib import Path

ROOT = Path(__file__).resolve().parents[3]
LONG = os.environ.get("STELE_TEST_LONG", "") not in ("", "0")
