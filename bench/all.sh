#!/usr/bin/env bash
# Runs the benchmarks of the published figures on one binary, and keeps the output of each part in FOLDER/PART.md.
# Usage: bench/all.sh FOLDER [PART...]. Without parts, it runs those that have no result yet. See README.md.
set -euo pipefail

speed_parts=(events live tpcds tpch-float tpch-decimal asof rows latency growth copy weeks remote-weeks runs cluster-runs)
all_parts=(
  "${speed_parts[@]}" small-reads cassandra scaling-1 scaling-10 access bigtable pgbench flight connectors metrics metrics-history
  incremental-{ordinary,tpch,small,stream} wal wal-{object,spike,random} partitions backups console
  ingest-{grpc,rest}-{folder,s3} overload-{folder,s3} failover-{small,large} many-tablets
  engine-{compare,cold-reads,amplification,latency,history,increments,reopen,slices}
  derived-{large,updater,repair,changes,endless,failing}
)

fail() { echo "$*" >&2 && exit 2; }

if [ $# -eq 0 ] || [[ "$1" == -* ]]; then fail "usage: $0 FOLDER [PART...]; the parts are: ${all_parts[*]}"; fi
parts=("${@:2}")
for part in "${parts[@]}"; do
  [[ " ${all_parts[*]} " == *" $part "* ]] || fail "unknown part '$part'; choose from: ${all_parts[*]}"
done
out="$(realpath --canonicalize-missing "$1")"
given="${STELE_TEST_BINARY:+$(realpath --canonicalize-existing "$STELE_TEST_BINARY")}"
stele="$out/stele"
data="$out/data"
cd "$(dirname "$0")/.."
# shellcheck source=.ci/tools.sh
source .ci/tools.sh
export STELE_TEST_BINARY="$stele" PYTHONDONTWRITEBYTECODE=1 PYTHONUNBUFFERED=1

checkout() { git describe --always --dirty --abbrev=8; }

# The folder keeps a copy of the binary, so that a later build cannot mix its results.
pin_binary() {
  local origin
  if [ -f "$stele" ]; then
    [ -z "$given" ] || cmp --silent "$given" "$stele" || fail "$out has the results of another binary: use a new folder"
    return
  fi
  if [ -n "$given" ]; then
    origin="${STELE_BENCH_BUILD:?say how STELE_TEST_BINARY was built, such as: release build of 64b50305}"
  else
    origin="dist build of $(checkout)"
    cargo build --locked --profile dist
    given="${CARGO_TARGET_DIR:-target}/dist/stele"
  fi
  mkdir -p "$data"
  echo "$("$given" --version), $origin, SHA-256 $(sha256sum <"$given" | cut -c 1-16)" >"$out/build.txt"
  cp "$given" "$stele.partial"
  mv "$stele.partial" "$stele"
}

# Each of these functions installs a tool or a peer, and prints its version.

# The newest DuckDB and DataFusion when the folder was first used.
peers() {
  PATH="$out/peers/bin:$PATH"
  if [ ! -f "$out/peers/installed" ]; then
    python3 -m venv "$out/peers"
    pip install --quiet --requirement bench/requirements.txt >&2
    pip install --quiet --upgrade --target "$data/tpch-generator" duckdb-extension-tpch >&2
    touch "$out/peers/installed"
  fi
  python_versions
}

clients() {
  client_tools python >&2
  PATH="$tools/clients/python/bin:$PATH"
  python_versions
}

python_versions() { pip freeze | grep -E '^(duckdb|datafusion|pandas|psycopg|pyarrow)=='; }

postgres() {
  debian_packages postgresql
  "$(printf '%s\n' /usr/lib/postgresql/*/bin/postgres | sort --version-sort | tail -1)" --version
}

store() {
  conda_packages minio minio-server=2025.01.20
  cat "$tools/minio/packages"
}

checker() { go build -C bench/faults/checker -o "$out/checker" .; }

# metrics.md says how to install a current release. Debian's is years older.
victoria() {
  local program
  program="$(command -v victoria-metrics)" || fail "victoria-metrics was not found: install it as bench/metrics.md describes"
  echo "$program $("$program" --version 2>&1) $(go version -m "$program" 2>/dev/null | awk '$1 == "mod" { print $3 }')"
}

# Runs the command of a part, and records its exit code.
measure() {
  local status=0
  printf '\n    %s\n\n' "$*"
  "$@" 2>&1 || status=$?
  printf '\nExit code %d\n' "$status"
}

script() { measure python3 "bench/$1.py" "$stele" "${@:2}"; }

faults() {
  store
  checker
  script "$@" --minio "$tools/minio/bin/minio" --checker "$out/checker"
}

# cluster_test TARGET FILTER VARIABLE=VALUE...
cluster_test() {
  cargo test --locked --workspace --test "$1" --no-run
  measure env "${@:3}" cargo test --locked --workspace --test "$1" "$2" -- --nocapture --test-threads 1
}

# The `bench` binary links the storage engine of the checkout.
bench() {
  debian_packages g++ libclang-dev
  cargo build --locked --profile dist -p bench --features peers
  cargo tree --locked -p bench --features peers --prefix none | grep -oE '^(librocksdb-sys|fjall|slatedb|parquet) \S+' | sort -u
  measure "${CARGO_TARGET_DIR:-target}/dist/bench" "$@"
}

run_part() {
  local variant="${1#*-}" s3=()
  if [[ "$1" == *-s3 ]]; then s3=(STELE_LOAD_S3=1); fi
  case "$1" in
    rows | weeks) peers; postgres; script speed "$data" --parts "$1" ;;
    remote-weeks) peers; store; script speed "$data" --parts "$1" --minio "$tools/minio/bin/minio" ;;
    small-reads) postgres; script postgres_reads ;;
    cassandra) grep -A 1 'cassandra-all' bench/cassandra/pom.xml; measure bench/cassandra/run.sh "$stele" ;;
    scaling-*)
      clients
      if [ ! -d "$data/sf$variant" ]; then
        python3 bench/tpch_data.py "$data/partial" --scale "$variant" --no-csv
        mv "$data/partial" "$data/sf$variant"
      fi
      if [ "$variant" = 1 ]; then script tpch_scaling "$data/sf1"; return; fi
      script tpch_scaling "$data/sf10" --servers 4 --stage-memory-bytes $((3 << 30))
      ;;
    access) script access_cost ;;
    bigtable) script bigtable_reads ;;
    pgbench) postgres; script pgbench ;;
    flight) clients; postgres; script flight_pandas ;;
    connectors) clients; postgres; script connectors ;;
    metrics) clients; victoria; script metrics --shuffled ;;
    metrics-history) clients; victoria; script metrics_history ;;
    incremental-*) clients; script incremental --parts "$variant" ;;
    wal) faults wal ;;
    wal-object) faults wal --case kill --log object ;;
    wal-spike) faults wal --case spike --log object --servers 1 --seconds 30 ;;
    wal-random) faults wal --case random --log object --servers 1 --seconds 600 ;;
    partitions) debian_packages iproute2 nftables libfaketime; faults partitions --skew 300 ;;
    backups) script backups ;;
    console) clients; debian_packages chromium; chromium --version; script console_pages --chain 200 --fan-in 200 --load-seconds 20 --log disk ;;
    ingest-*) cluster_test load under_load STELE_LOAD_SECONDS=300 "STELE_LOAD_API=${variant%-*}" "${s3[@]}" ;;
    overload-*) cluster_test load under_load STELE_LOAD_SECONDS=30 STELE_LOAD_OPEN=1600 "${s3[@]}" ;;
    failover-small) cluster_test it kill_rounds STELE_KILL_ROUNDS=20 STELE_KILL_TABLETS=100 ;;
    failover-large) cluster_test it kill_rounds STELE_KILL_ROUNDS=20 STELE_KILL_TABLETS=100 STELE_KILL_FILL=75000 ;;
    many-tablets) cluster_test load scale STELE_SCALE_TABLETS=10000 STELE_SCALE_IDLE=60 ;;
    engine-slices) bench slices --rows-a-day 5000 ;;
    engine-*) bench "$variant" ;;
    derived-endless) script endless_neighbours ;;
    derived-failing) script failing_tables ;;
    derived-large) peers; bench large --stele "$stele" ;;
    derived-*) bench "$variant" --stele "$stele" ;;
    *) peers; script speed "$data" --parts "$1" ;;
  esac
}

pin_binary
if [ ${#parts[@]} -eq 0 ]; then
  for part in "${all_parts[@]}"; do [ -f "$out/$part.md" ] || parts+=("$part"); done
fi

# A part whose set-up fails, or that is interrupted, leaves no result.
set +e
trap 'exit 130' INT TERM
for part in "${parts[@]}"; do
  rm -f "$out/$part.md"
  (
    set -e
    printf '## %s\n\n%s\nBenchmarks of %s, %s\n' "$part" "$(cat "$out/build.txt")" "$(checkout)" "$(date --utc --iso-8601=minutes)"
    echo "$(nproc) cores of$(grep -m 1 'model name' /proc/cpuinfo | cut -d : -f 2), load average $(cut -d ' ' -f 1 /proc/loadavg)"
    grep MemTotal /proc/meminfo
    run_part "$part"
  ) | tee "$out/$part.partial"
  if [ "${PIPESTATUS[*]}" = "0 0" ]; then mv "$out/$part.partial" "$out/$part.md"; fi
done

failed=0
if [ $# -eq 1 ]; then parts=("${all_parts[@]}"); fi
echo
for part in "${parts[@]}"; do
  result="$(tail -1 "$out/$part.md" 2>/dev/null || echo 'Set-up failed')"
  printf '%-24s%s\n' "$part" "$result"
  [ "$result" = 'Exit code 0' ] || failed=1
done
exit "$failed"
