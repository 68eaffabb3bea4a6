#!/usr/bin/env bash
# Runs the tests of dbt-stele. Usage: tests/dbt/adapter/run.sh BINARY [PYTEST_ARGUMENT...]. Paths are relative to this folder.
set -euo pipefail
STELE_TEST_BINARY="$(realpath "$1")"
cd "$(dirname "$0")/../../.."
# shellcheck source=.ci/tools.sh
source .ci/tools.sh
export STELE_TEST_BINARY PYTHONPYCACHEPREFIX="$tools/dbt/pycache"
unset PYTHONDONTWRITEBYTECODE
# dbt pins many packages, so it has its own environment.
if [ ! -x "$tools/dbt/bin/pip" ]; then python3 -m venv "$tools/dbt"; fi
"$tools/dbt/bin/pip" install --quiet --no-compile --requirement tests/dbt/adapter/requirements.txt ./sql/dbt-stele
cd tests/dbt/adapter
exec "$tools/dbt/bin/python" -m pytest "${@:2}"
