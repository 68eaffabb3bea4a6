#!/usr/bin/env bash
# Runs the tests with real clients. Usage: tests/clients/run.sh BINARY [PYTEST_ARGUMENT...]. Paths are relative to tests/clients.
set -euo pipefail
STELE_TEST_BINARY="$(realpath "$1")"
cd "$(dirname "$0")/../.."
# shellcheck source=.ci/tools.sh
source .ci/tools.sh
client_tools python
export STELE_TEST_BINARY STELE_TEST_TOOLS="$tools" PYTHONPYCACHEPREFIX="$tools/clients/pycache"
unset PYTHONDONTWRITEBYTECODE
# Otherwise gRPC restarts its threads in each forked child, and they abort it when it closes its files before exec.
export GRPC_ENABLE_FORK_SUPPORT=0
cd "tests/${STELE_TEST_SUITE:-clients}"
exec "$tools/clients/python/bin/python" -m pytest "${@:2}"
