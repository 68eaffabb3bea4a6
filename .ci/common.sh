# shellcheck shell=bash
# Set-up shared by .ci/run, .ci/long and .ci/release. Source it from the root of the repository.

# shellcheck source=.ci/tools.sh
source .ci/tools.sh

cache="${XDG_CACHE_HOME:-$HOME/.cache}"
# The build cache is outside the checkout, so that a fresh clone reuses it.
export CARGO_TARGET_DIR="${CARGO_TARGET_DIR:-$cache/stele-target}"
export CARGO_TERM_COLOR=never
# Incremental compilation only slows down a machine that builds once.
if [ -n "${CI:-}" ]; then export CARGO_INCREMENTAL=0; fi

# Without this folder, the tests on real data report that they were skipped.
if [ -z "${STELE_TEST_DATA:-}" ] && [ -d ../shared/data ]; then
  STELE_TEST_DATA="$(cd ../shared/data && pwd)"
  export STELE_TEST_DATA
fi

# The build of jemalloc needs make. The Kafka and Cassandra connectors need the rest.
if ! { command -v make && command -v c++ && pkg-config --exists openssl zlib; } >/dev/null 2>&1; then
  debian_packages make g++ pkg-config libssl-dev zlib1g-dev
fi

command -v rsync >/dev/null || debian_packages rsync

# Selects every crate, and the connectors that the default build leaves out.
everything=(--locked --workspace --features stele/all-connectors)

test_log="$(mktemp)"
timings="$(mktemp)"

timing() { printf '%3d min %02d s  %s\n' $(($1 / 60)) $(($1 % 60)) "$2"; }

# step NAME COMMAND...: runs a command in a subshell, and records its time. A failure ends the script.
step() {
  local name="$1" started=$SECONDS status
  shift
  printf '\n== %s\n' "$name"
  # In a condition, a function would go on after a failed command.
  set +e
  (set -e && "$@")
  status=$?
  set -e
  if [ "$status" -ne 0 ]; then name="$name FAILED"; fi
  printf '== %s\n' "$(timing $((SECONDS - started)) "$name" | tee -a "$timings")"
  return "$status"
}

# with_program CONDA_PACKAGE PROGRAM [ARGUMENT...]: runs a program, or says that it is missing.
with_program() {
  if has_program "$2" "$1"; then "${@:2}"; else echo "SKIPPED ${*:2}: it needs $2, or micromamba to install it"; fi
}

# in_parallel FUNCTION FUNCTION: runs both to their end, and fails if either fails. The second one's output follows the first one's.
in_parallel() {
  local log first second status=0
  log="$(mktemp)"
  "$1" &
  first=$!
  "$2" >"$log" 2>&1 &
  second=$!
  wait "$first" || status=$?
  wait "$second" || status=$?
  cat "$log"
  rm -f "$log"
  return "$status"
}

cargo_test() { .ci/cargo test "${everything[@]}" "$@" 2>&1 | tee -a "$test_log"; }

# Compares the SQL of a binary with PostgreSQL's. Without PostgreSQL, pytest reports the test as skipped.
test_sql() {
  python_packages
  if [ "$(id -u)" -eq 0 ]; then debian_packages postgresql || true; fi
  STELE="$1" STELE_SQL_REPORT="$CARGO_TARGET_DIR/sql-report.txt" PYTHONDONTWRITEBYTECODE=1 pytest -p no:cacheprovider --quiet -rs tests/sql
}

# test_console BINARY [PYTEST_OPTION...]: drives the console in Chromium. Without it, pytest names each test that it skips.
test_console() {
  python_packages
  if ! command -v chromium >/dev/null && [ "$(id -u)" -eq 0 ]; then debian_packages chromium; fi
  if [ "$(id -u)" -eq 0 ]; then debian_packages postgresql || true; fi
  STELE_TEST_BINARY="$1" PYTHONDONTWRITEBYTECODE=1 pytest -p no:cacheprovider --verbose --no-header "${@:2}" tests/console
}

# test_clients BINARY [PYTEST_OPTION...]: runs real clients against a binary. pytest names each test that lacks a program.
test_clients() {
  if [ "$(id -u)" -eq 0 ]; then debian_packages postgresql prometheus victoria-metrics curl ruby-activerecord ruby-pg || true; fi
  tests/clients/run.sh "$@"
}

# Runs sources and exports against real databases. The fixtures install all servers but PostgreSQL.
test_connectors() {
  if [ "$(id -u)" -eq 0 ]; then debian_packages postgresql || true; fi
  tests/connectors/run.sh "$1"
}

# Also runs the tests that use PostgreSQL on its oldest, a middle and its newest version. The MySQL tests list their own versions.
test_connector_versions() {
  local version failed=0
  test_connectors "$1" || failed=1
  for version in 13 15 18; do
    # The first run has used the system's newest version.
    if [ "$version" = "$(find /usr/lib/postgresql -mindepth 1 -maxdepth 1 -printf '%f\n' 2>/dev/null | sort -n | tail -1)" ]; then continue; fi
    printf '\n== connectors on PostgreSQL %s\n' "$version"
    STELE_TEST_POSTGRES="$version" tests/connectors/run.sh "$1" || failed=1
  done
  return "$failed"
}

# Logs in to a real Keycloak, which the tests install with Maven.
test_keycloak() {
  if ! command -v chromium >/dev/null && [ "$(id -u)" -eq 0 ]; then debian_packages chromium; fi
  STELE_TEST_SUITE=keycloak tests/clients/run.sh "$1"
}

# Drives clusters through random histories of changes. Without PostgreSQL, pytest reports them as skipped.
test_histories() {
  if [ "$(id -u)" -eq 0 ]; then debian_packages postgresql || true; fi
  tests/histories/run.sh "$@"
}

summary() {
  echo
  cat "$timings"
  timing "$SECONDS" total
  awk '/^test result:/ { passed += $4; failed += $6 } END { if (NR) printf "%d passed, %d failed\n", passed, failed }' "$test_log"
  rm -f "$test_log" "$timings"
}
trap summary EXIT
