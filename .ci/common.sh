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

# The binaries of this run. They are hard links, so they must be on the file system of the build.
records="$(realpath --canonicalize-missing "$CARGO_TARGET_DIR/run-$$")"
binary="$(realpath --canonicalize-missing "${STELE_TEST_BINARY:-$records/stele}")"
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

# check NAME COMMAND...: a step whose failure does not end the script. `all_passed` reports it.
check() {
  set +e
  (step "$@")
  set -e
}

all_passed() { ! grep --quiet ' FAILED$' "$timings"; }

# with_program CONDA_PACKAGE PROGRAM [ARGUMENT...]: runs a program, and installs it first if it is missing.
with_program() {
  if ! command -v "$2" >/dev/null; then conda_packages "$2" "$1"; fi
  "${@:2}"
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

# Only root can install them. For other users, the tests that lack one fail with its name.
system_packages() { if [ "$(id -u)" -eq 0 ]; then debian_packages "$@"; fi; }

# The tests install the other database servers and clients on first use.
install_suite_tools() {
  system_packages postgresql prometheus victoria-metrics curl ruby-activerecord ruby-pg chromium-headless-shell
  python_packages
  client_tools python
}

# record_tests [CARGO_ARGUMENT...]: runs the README's `cargo test --workspace`, with a runner that leaves the tests to `pool`.
record_tests() {
  mkdir -p "$records"
  .ci/cargo test "${everything[@]}" --config "target.'cfg(all())'.runner = ['$PWD/.ci/record-test', '$records']" "$@"
}

# pool [OPTION...] PART...
pool() {
  STELE_SQL_REPORT="$CARGO_TARGET_DIR/sql-report.txt" python3 -B -u .ci/pool.py --records "$records" --binary "$binary" "$@" |
    tee -a "$test_log"
}

summary() {
  echo
  cat "$timings"
  timing "$SECONDS" total
  awk '/^test result:/ { passed += $4; failed += $6 } END { if (NR) printf "%d passed, %d failed\n", passed, failed }' "$test_log"
  rm -rf "$test_log" "$timings" "$records"
}
trap summary EXIT
