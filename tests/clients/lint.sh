#!/usr/bin/env bash
# Checks the Go, Java and JavaScript test programs. Usage: tests/clients/lint.sh [--fix | --compile].
# --fix formats them first. --compile adds `go vet` and `javac -Xlint`, which take minutes with a cold cache.
set -euo pipefail
cd "$(dirname "$0")/../.."
# shellcheck source=.ci/tools.sh
source .ci/tools.sh
mode="${1:-}"

lint_go() {
  if [ "$mode" = --fix ]; then gofmt -w tests/clients/go; fi
  gofmt -d tests/clients/go | diff /dev/null -
  if [ "$mode" = --compile ]; then go -C tests/clients/go vet ./...; fi
}

lint_java() {
  local prefix="$tools/clients/java" sources=(tests/clients/java/*.java) options=(--dry-run --set-exit-if-changed)
  client_tools java
  if [ "$mode" = --fix ]; then options=(--replace); fi
  java -jar "$prefix/target/dependency/google-java-format-all-deps.jar" "${options[@]}" "${sources[@]}"
  if [ "$mode" = --compile ]; then
    # The tests also call deprecated methods, as existing applications do.
    javac --release 25 -proc:none -Xlint:all,-classfile,-deprecation,-path -Werror -cp "$(<"$prefix/classpath")" -d "$prefix/classes" "${sources[@]}"
  fi
}

lint_node() {
  node_packages
  if [ "$mode" = --fix ]; then prettier --write --log-level warn tests/clients/node/*.js; fi
  prettier --check --log-level warn tests/clients/node/*.js
  (cd tests/clients/node && eslint --max-warnings 0 .)
}

lint_go
lint_java
lint_node
