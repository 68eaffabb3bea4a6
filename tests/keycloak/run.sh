#!/usr/bin/env bash
# Logs in to a real Keycloak. Usage: tests/keycloak/run.sh BINARY [PYTEST_ARGUMENT...]. Paths are relative to tests/keycloak.
set -euo pipefail
STELE_TEST_SUITE=keycloak exec "$(dirname "$0")/../clients/run.sh" "$@"
