#!/usr/bin/env bash
# Runs the connector tests. Usage: tests/connectors/run.sh BINARY [PYTEST_ARGUMENT...]. Paths are relative to tests/connectors.
set -euo pipefail
STELE_TEST_SUITE=connectors exec "$(dirname "$0")/../clients/run.sh" "$@"
