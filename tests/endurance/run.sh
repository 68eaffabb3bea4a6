#!/usr/bin/env bash
# Runs the long tests under load. Usage: tests/endurance/run.sh BINARY [PYTEST_ARGUMENT...]. See README.md for the options.
set -euo pipefail
STELE_TEST_SUITE=endurance exec "$(dirname "$0")/../clients/run.sh" "$@"
