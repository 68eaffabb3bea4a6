#!/usr/bin/env bash
# Builds the image from a prebuilt binary and tests it on a private Docker daemon, without an image registry.
# Needs Debian, root and cgroup v1. It installs missing tools with apt-get and micromamba.
#
# Usage: tests/containers/run.sh STELE_BINARY [PART...]
# The parts are `testcontainers` and `compose`; the default is both. `images` only builds the images.
set -euo pipefail

if [ $# -eq 0 ] || [ ! -x "$1" ]; then
  echo "usage: $0 STELE_BINARY [testcontainers | compose | images]..." >&2
  exit 2
fi
binary="$(realpath "$1")"
parts=("${@:2}")
if [ ${#parts[@]} -eq 0 ]; then parts=(testcontainers compose); fi
for part in "${parts[@]}"; do
  if [[ ! "$part" =~ ^(testcontainers|compose|images)$ ]]; then
    echo "unknown part '$part'; choose from: testcontainers compose images" >&2
    exit 2
  fi
done

cd "$(dirname "$0")/../.."
# shellcheck source=.ci/tools.sh
source .ci/tools.sh
minio_version=2025.01.20
minio_dir="$tools/minio-server-$minio_version"
suite="$(sed -n 's/^VERSION_CODENAME=//p' /etc/os-release)"
base_archive="$tools/base-image-$suite.tar"
export STELE_TEST_IMAGE=localhost/stele:test STELE_TEST_MINIO_IMAGE=localhost/minio:test

skip() {
  echo "SKIPPED tests/containers (${parts[*]}): $1" >&2
  exit 0
}
[ "$(id -u)" -eq 0 ] || skip "the private Docker daemon needs root"
[ ! -e /sys/fs/cgroup/cgroup.controllers ] || skip "the private Docker daemon needs cgroup v1"
grep -qx ID=debian /etc/os-release || skip "the base image is made from this machine's packages, which must be Debian's"
command -v micromamba >/dev/null || skip "micromamba is not installed"
unshare --net --mount --pid --fork true || skip "this machine does not allow new namespaces"

in_daemon() { tests/containers/docker.sh run "$@"; }
# Debian's client is the one that can use this daemon's BuildKit.
docker() { in_daemon env DOCKER_BUILDKIT=1 /usr/bin/docker "$@"; }
compose() {
  in_daemon env STELE_IMAGE="$STELE_TEST_IMAGE" MINIO_IMAGE="$STELE_TEST_MINIO_IMAGE" STELE_PORT=18080 \
    "$(find "$tools/compose" -name docker-compose -type f -perm -u+x -print -quit)" --file compose.yaml --progress plain "$@"
}
stele() { in_daemon env STELE_URL=http://127.0.0.1:18080 "$binary" "$@"; }

work="$(mktemp -d)"
export DOCKER_STATE="$work/docker"
clean_up() { tests/containers/docker.sh down && rm -rf --one-file-system "$work"; }
trap clean_up EXIT
trap 'exit 130' INT TERM

install_tools() {
  debian_packages docker.io catatonit iproute2 procps binutils
  mkdir -p "$minio_dir"
  conda_packages compose docker-compose
  # tests/support/minio.rs shares this folder and its marker.
  if [ ! -f "$minio_dir/complete" ]; then
    micromamba create --yes --channel conda-forge --prefix "$minio_dir/env" "minio-server=$minio_version" >/dev/null
    touch "$minio_dir/complete"
  fi
}

# The base image has this machine's release, so that the binary finds the C library that it was linked against.
make_base_archive() {
  debian_root "$work/base" ca-certificates,git,openssh-client
  tar --create --file "$base_archive.$$" --directory "$work/base" \
    --exclude './var/cache/apt/archives/*.deb' --exclude './usr/share/doc/*' --exclude './usr/share/locale/*' .
  mv "$base_archive.$$" "$base_archive"
}

build_images() {
  docker import --change 'ENV PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin' "$base_archive" localhost/base:test
  mkdir "$work/minio" "$work/stele"
  cp "$minio_dir/env/bin/minio" "$work/minio/"
  printf '%s\n' 'FROM localhost/base:test' 'COPY minio /usr/bin/minio' >"$work/minio/Dockerfile"
  docker build --quiet --tag "$STELE_TEST_MINIO_IMAGE" "$work/minio"
  cp Dockerfile .dockerignore "$work/stele/"
  strip -o "$work/stele/stele" "$binary"
  docker build --progress plain --tag "$STELE_TEST_IMAGE" \
    --build-arg BINARY=prebuilt --build-arg BASE_IMAGE=localhost/base:test "$work/stele"
}

test_images() { docker run --rm --read-only "$STELE_TEST_IMAGE" --version; }

test_testcontainers() {
  local cargo_test=(cargo test --locked --manifest-path tests/containers/Cargo.toml)
  # The daemon's network namespace has no route to a registry, so the tests are built outside it.
  "${cargo_test[@]}" --no-run
  in_daemon "${cargo_test[@]}" --offline -- --test-threads 1 2>&1 | tee "$work/tests.log"
  if grep -q SKIPPED "$work/tests.log"; then
    echo "tests were skipped although the daemon and the images exist" >&2
    return 1
  fi
}

compose_up() {
  if ! compose up --wait --wait-timeout 300 --no-build --pull never; then
    compose logs --tail 40 >&2
    return 1
  fi
}

# No step retries: `up --wait` must mean that the cluster is ready.
test_compose() {
  local count
  compose_up
  echo '{name: raw.smoke, key: [{id: int64}], columns: {text: string}}' >"$work/table.yaml"
  stele table create "$work/table.yaml"
  printf '{"id": %d, "text": "row"}\n' 1 2 3 | stele ingest raw.smoke
  # This removes the containers and keeps the volumes.
  compose down
  compose_up
  count="$(stele sql --format csv 'select count(*) as n from raw.smoke' | tr -d '\r' | tail -n 1)"
  if [ "$count" != 3 ]; then
    echo "raw.smoke has '$count' rows after a restart, not 3" >&2
    return 1
  fi
  compose down --volumes
}

install_tools
[ -f "$base_archive" ] || make_base_archive
tests/containers/docker.sh up
build_images
for part in "${parts[@]}"; do
  printf '\n== containers: %s\n' "$part"
  "test_$part"
  echo "== containers: $part passed"
done
