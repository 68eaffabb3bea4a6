#!/usr/bin/env bash
# Runs the benchmarks of the published figures on one binary, and keeps the output of each part in FOLDER/PART.md.
# Usage: bench/all.sh FOLDER [PART...]. Without parts, it runs those that have no result yet. See README.md.
set -euo pipefail

all_parts=(
  whole-job{,-sustained,-puts,-idle,-gateways}
  history-cost nexmark cuts incremental-{ordinary,tpch,rewrite} events tpcds tpch-decimal copy latency rows small-reads pgbench transactions
  cassandra weeks remote-weeks history spills tablet-puts wal wal-{object,spike} partitions backups connectors metrics ddl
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
# shellcheck source=.ci/common.sh
source .ci/common.sh
export STELE_TEST_BINARY="$stele" PYTHONDONTWRITEBYTECODE=1 PYTHONUNBUFFERED=1
read -ra more_options <<<"${STELE_BENCH_OPTIONS:-}"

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
    origin="release build of $(checkout)"
    cargo build --locked --release
    given="$CARGO_TARGET_DIR/release/stele"
  fi
  mkdir -p "$data"
  echo "$("$given" --version), $origin, SHA-256 $(sha256sum <"$given" | cut -c 1-16)" >"$out/build.txt"
  cp "$given" "$stele.partial"
  mv "$stele.partial" "$stele"
}

# The Helm chart's defaults: clients send a token without TLS, and the roles use mutual TLS.
# The harnesses drop all settings from the environment, except those that STELE_TEST_INHERIT lists.
authenticate() {
  local folder="$out/credentials" settings
  "$stele" certs create --dir "$folder" >/dev/null
  (umask 077 && python3 -c 'import secrets; print(secrets.token_hex(24))' >"$folder/token")
  settings=(
    STELE_AUTH=true "STELE_TOKEN=$(<"$folder/token")" STELE_{ADMIN,METRICS}_TOKEN_FILE="$folder/token"
    "STELE_CLUSTER_CA_FILE=$folder/ca.crt" "STELE_CLUSTER_CERT_FILE=$folder/cluster.crt" "STELE_CLUSTER_KEY_FILE=$folder/cluster.key"
  )
  export "${settings[@]}" STELE_TEST_INHERIT="${settings[*]%%=*}"
  echo "Authentication with the admin token, and mutual TLS between the roles"
}

# Each of these functions installs a tool or a peer, and prints its version.

# The newest DuckDB and DataFusion when the folder was first used.
peers() {
  virtual_environment "$out/peers"
  PATH="$out/peers/bin:$PATH"
  if [ ! -f "$out/peers/installed" ]; then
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

python_versions() { pip freeze | grep -E '^(duckdb|datafusion|psycopg|pyarrow)=='; }

postgres() {
  STELE_TEST_POSTGRES_PROGRAMS="$(postgres_version 18)"
  export STELE_TEST_POSTGRES_PROGRAMS
  "$STELE_TEST_POSTGRES_PROGRAMS/postgres" --version
}

store() {
  conda_packages minio minio-server=2025.01.20
  cat "$tools/minio/packages"
}

checker() { go build -C bench/faults/checker -o "$out/checker" .; }

# Another release on the PATH is not used: Debian's is years older.
victoria() {
  local module=github.com/VictoriaMetrics/VictoriaMetrics version=v1.151.0
  local prefix="$tools/victoria-metrics-$version"
  PATH="$prefix:$PATH"
  if [ "$(go version -m "$(command -v victoria-metrics)" 2>/dev/null | awk '$1 == "mod" { print $3 }')" != "$version" ]; then
    CGO_ENABLED=0 GOBIN="$prefix" go install "$module/app/victoria-metrics@$version"
  fi
  echo "VictoriaMetrics $version"
}

# tpch_data SCALE: speed.py shares these folders.
tpch_data() { [ -f "$data/tpch-$1/manifest.json" ] || python3 bench/tpch_data.py "$data/tpch-$1" --scale "$1" --no-csv; }

# Runs the command of a part, and records its duration and exit code.
measure() {
  local status=0 set_up="$SECONDS"
  set -- "$@" "${more_options[@]}"
  printf '\n    %s\n\n' "$*"
  "$@" 2>&1 || status=$?
  printf '\nExit code %d after %d s, and %d s of set-up\n' "$status" $((SECONDS - set_up)) "$set_up"
}

script() { measure python3 "bench/$1.py" "$stele" "${@:2}"; }

speed() { peers; script speed "$data" --parts "$@"; }

faults() {
  store
  checker
  script "$@" --minio "$tools/minio/bin/minio" --checker "$out/checker"
}

run_part() {
  # `rows` starts servers with and without authentication.
  [ "$1" = rows ] || authenticate
  case "$1" in
    tpcds) speed "$1" --rounds 1 ;;
    rows) postgres; speed rows --rounds 5 --seconds 1.2 ;;
    weeks) postgres; speed weeks ;;
    remote-weeks) store; speed "$1" --minio "$tools/minio/bin/minio" ;;
    tablet-puts) store; script tablet_puts --seconds 300 --minio "$tools/minio/bin/minio" ;;
    small-reads) postgres; script postgres_reads --rounds 5 --seconds 1.5 ;;
    cassandra) grep -A 1 'cassandra-all' bench/cassandra/pom.xml; measure bench/cassandra/run.sh "$stele" rounds=3 rows=500000 reads=15000 ;;
    pgbench) postgres; script pgbench ;;
    transactions) postgres; script transactions ;;
    connectors) clients; postgres; script connectors ;;
    metrics) clients; victoria; script metrics --shuffled --scrapes 20 ;;
    incremental-tpch) clients; tpch_data 1; script incremental --parts tpch --data "$data/tpch-1" --changes ten some ;;
    incremental-rewrite) clients; script incremental --parts tpch --scale 0.2 --changes all ;;
    incremental-ordinary) clients; script incremental --parts ordinary --factor 1 ;;
    cuts) peers; script cuts ;;
    whole-job) peers; script whole_job --plot "$out/whole-job.svg" ;;
    whole-job-sustained) peers; script whole_job --parts sustained --no-verify ;;
    whole-job-puts) peers; store; script whole_job --parts puts --minio "$tools/minio/bin/minio" ;;
    whole-job-idle | whole-job-gateways) peers; script whole_job --parts "${1#whole-job-}" --no-verify ;;
    history-cost) peers; script history_cost ;;
    nexmark) peers; script nexmark ;;
    wal) faults wal --seconds 15 ;;
    wal-object) faults wal --case kill --log object --seconds 15 ;;
    wal-spike) faults wal --case spike --log object --servers 1 --seconds 30 ;;
    partitions) debian_packages iproute2 nftables libfaketime; faults partitions --skew 300 ;;
    backups) script backups ;;
    ddl) peers; script ddl ;;
    *) speed "$1" ;;
  esac
}

# Counts every part that has a result in the folder, also from earlier calls.
total_time() {
  local part count=0 seconds=0 pattern='after ([0-9]+) s, and ([0-9]+) s of set-up$'
  for part in "${all_parts[@]}"; do
    [[ -f "$out/$part.md" && "$(tail -1 "$out/$part.md")" =~ $pattern ]] || continue
    count=$((count + 1)) seconds=$((seconds + BASH_REMATCH[1] + BASH_REMATCH[2]))
  done
  printf '\n%d of %d parts are recorded. They took %d min %d s, with set-up.\n' "$count" ${#all_parts[@]} $((seconds / 60)) $((seconds % 60))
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
    SECONDS=0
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
  [[ "$result" == 'Exit code 0 '* ]] || failed=1
done
total_time
exit "$failed"
