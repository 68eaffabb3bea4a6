#!/usr/bin/env bash
# Compares Stele with Apache Cassandra. Usage: run.sh STELE_BINARY [NAME=VALUE ...]. See README.md in this folder.
set -euo pipefail

if [[ $# -lt 1 || ! -x $1 ]]; then
  echo "usage: $0 STELE_BINARY [NAME=VALUE ...]" >&2
  exit 2
fi
stele=$(realpath "$1")
shift
here=$(dirname "$(realpath "$0")")
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

for side in server client; do
  mvn --batch-mode --quiet --file "$here/pom.xml" --activate-profiles "$side" \
    dependency:build-classpath -Dmdep.outputFile="$work/$side.classpath"
done
# shellcheck source=.ci/tools.sh
source "$here/../../.ci/tools.sh"
programs=$(java_17)
"$programs/java" -cp "$(cat "$work/client.classpath")" "$here/Compare.java" "$stele" "$work" "$@"
