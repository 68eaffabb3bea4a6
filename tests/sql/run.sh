#!/usr/bin/env bash
# Runs the SQL tests. Usage: tests/sql/run.sh BINARY [PYTEST_ARGUMENT...]. Paths are relative to tests/sql.
set -euo pipefail
STELE="$(realpath "$1")"
cd "$(dirname "$0")/../.."
# shellcheck source=.ci/tools.sh
source .ci/tools.sh
python_packages
export STELE PYTHONPYCACHEPREFIX="$tools/linters/pycache"
unset PYTHONDONTWRITEBYTECODE
cd tests/sql
exec pytest -p no:cacheprovider --quiet -rfEs "${@:2}"
