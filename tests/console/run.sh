#!/usr/bin/env bash
# Drives the console in Chromium. Usage: tests/console/run.sh BINARY [PYTEST_ARGUMENT...]. Paths are relative to tests/console.
set -euo pipefail
STELE_TEST_BINARY="$(realpath "$1")"
cd "$(dirname "$0")/../.."
# shellcheck source=.ci/tools.sh
source .ci/tools.sh
python_packages
export STELE_TEST_BINARY PYTHONPYCACHEPREFIX="$tools/linters/pycache"
unset PYTHONDONTWRITEBYTECODE
cd tests/console
exec pytest -p no:cacheprovider --quiet -rfEs "${@:2}"
