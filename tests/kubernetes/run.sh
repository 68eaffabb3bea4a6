#!/usr/bin/env bash
# Tests the chart on a real single-node Kubernetes. Needs root and a Debian host with cgroup v1.
# Usage: run.sh STELE_BINARY [PYTEST_ARGUMENT...]
# STELE_TEST_PREVIOUS_BINARY names a binary of the previous release, for the upgrade test.
set -euo pipefail
binary="$(readlink -f "${1:?usage: run.sh STELE_BINARY [PYTEST_ARGUMENT...]}")"
shift
cd "$(dirname "$0")/../.."
# shellcheck source=.ci/tools.sh
source .ci/tools.sh

if [ "$(id -u)" -ne 0 ] || [ ! -d /sys/fs/cgroup/memory ] || ! command -v micromamba >/dev/null; then
  echo "SKIPPED tests/kubernetes: it needs root, cgroup v1 and micromamba"
  exit 0
fi

debian_packages containerd runc containernetworking-plugins iptables conntrack catatonit iproute2 openssl git binutils
conda_packages kubernetes kubernetes-server=1.34 kubernetes-node=1.34 kubernetes-client=1.34 kubernetes-helm etcd coredns
conda_packages minio minio-server=2025.01.20
# Debian builds Prometheus without Kubernetes service discovery.
conda_packages prometheus prometheus
python_packages

work="$(mktemp -d)"
chmod 711 "$work"
# Volumes are not reused after their claim is deleted.
export K8S_TOOLS="$tools/kubernetes" K8S_STATE="$work/state" K8S_VOLUMES=40
cluster=tests/kubernetes/cluster.sh
trap '[ ! -d "$K8S_STATE" ] || $cluster down; rm -rf --one-file-system "$work"' EXIT

# pack_image NAME BINARY: imports an image with the binary, git and their libraries. No registry is needed.
pack_image() {
  local root="$work/root"
  mkdir -p "$root"/{usr/bin,etc,tmp}
  strip -o "$root/usr/bin/stele" "$2"
  cp /usr/bin/git "$root/usr/bin/git"
  ldd "$root"/usr/bin/* | grep -o '[[:space:]]/[^ ]*' | sort -u | xargs cp --parents -t "$root" /etc/ssl/certs/ca-certificates.crt
  chmod -R a+rX "$root"
  $cluster pack "$1" "$root" /usr/bin/stele >/dev/null
  rm -r "$root"
}

$cluster up
pack_image localhost/stele:test "$binary"
if [ -n "${STELE_TEST_PREVIOUS_BINARY:-}" ]; then pack_image localhost/stele:previous "$STELE_TEST_PREVIOUS_BINARY"; fi
$cluster run env STELE_TEST_BINARY="$binary" PYTHONDONTWRITEBYTECODE=1 pytest -p no:cacheprovider -v -rs --tb=short --durations=0 tests/kubernetes "$@"
