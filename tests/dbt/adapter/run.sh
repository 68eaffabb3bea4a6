#!/usr/bin/env bash
# Runs the tests of dbt-stele. Usage: tests/dbt/adapter/run.sh BINARY [PYTEST_ARGUMENT...]. Paths are relative to this folder.
set -euo pipefail
STELE_TEST_BINARY="$(realpath "$1")"
cd "$(dirname "$0")/../../.."
# shellcheck source=.ci/tools.sh
source .ci/tools.sh
dbt="$(dbt_environment)"
export STELE_TEST_BINARY PYTHONPYCACHEPREFIX="$dbt/pycache"
unset PYTHONDONTWRITEBYTECODE
cd tests/dbt/adapter
exec "$dbt/bin/python" -m pytest "${@:2}"
