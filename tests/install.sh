#!/usr/bin/env bash
# Builds, tests and installs HEAD as a newcomer would: as an ordinary user of a new Debian root that has only Rust, gcc and make.
# The root has no network, so the crates are vendored first. Needs Debian and root.
#
# Usage: tests/install.sh [PART...]. The default is all parts:
#   demo, test     the README's two commands
#   git, archive   `cargo install` from a git URL and from a source archive, and then `stele demo` without the sources
# If STELE_TEST_ROOT names a folder, the root is kept there, and a later run reuses its builds.
set -euo pipefail

parts=("$@")
if [ $# -eq 0 ]; then parts=(demo test git archive); fi
for part in "${parts[@]}"; do
  if [[ ! "$part" =~ ^(demo|test|git|archive)$ ]]; then
    echo "unknown part '$part'; choose from: demo test git archive" >&2
    exit 2
  fi
done
if [ "$(id -u)" -ne 0 ] || ! grep -qx ID=debian /etc/os-release; then
  echo "SKIPPED tests/install.sh: it needs Debian and root"
  exit 0
fi

if [ -n "${STELE_TEST_ROOT:-}" ]; then
  root="$(realpath --canonicalize-missing "$STELE_TEST_ROOT")/debian"
else
  root="$(mktemp -d)"
  trap 'rm -rf --one-file-system "$root"' EXIT
fi
home="$root/home/user"
cd "$(dirname "$0")/.."
# shellcheck source=.ci/tools.sh
source .ci/tools.sh

prepare() {
  debian_packages iproute2 catatonit
  if [ ! -d "$home" ]; then
    debian_root "$root" gcc,libc6-dev,make,ca-certificates
    chmod 755 "$root"
    echo '127.0.0.1 localhost' >"$root/etc/hosts"
    cp -a "$(rustc --print sysroot)"/{bin,lib} "$root/usr/local/"
    chroot "$root" useradd --create-home --uid 1000 user
  fi
  mkdir -p "$home/.cargo"
  cargo vendor --locked --quiet --versioned-dirs "$home/vendor" >/dev/null
  printf '%s\n' 'source.crates-io.replace-with = "vendored"' 'source.vendored.directory = "vendor"' >"$home/.cargo/config.toml"
  # git refuses a repository of another user.
  chown -R 0:0 "$home"
  git init --quiet --initial-branch main "$home/stele"
  git -C "$home/stele" fetch --quiet "$PWD" HEAD
  # After the chown, the reset would write every file again, and cargo would rebuild every crate.
  git -C "$home/stele" update-index -q --refresh
  git -C "$home/stele" reset --quiet --hard FETCH_HEAD
  git archive --prefix source/ --output "$home/stele.tar.gz" HEAD
  chown -R 1000:1000 "$home"
}

# Runs a command line in the user's home. Its mounts and processes end with it.
as_user() {
  # shellcheck disable=SC2016 # The inner shell expands its arguments.
  unshare --mount --net --pid --fork --kill-child --mount-proc="$root/proc" catatonit -- sh -ec '
    ip link set lo up
    mount --rbind /dev "$1/dev"
    exec chroot --userspec user "$1" env -i --chdir /home/user HOME=/home/user PATH=/home/user/.cargo/bin:/usr/local/bin:/usr/bin:/bin \
      CARGO_INCREMENTAL=0 sh -ec "$2"' - "$root" "$1"
}

# A debug build in the clone's target folder reuses the dependencies.
install='cargo install --locked --force --debug --target-dir stele/target'
demo='rm -rf source .cargo/git stele-demo && stele demo --exit'

prepare
for part in "${parts[@]}"; do
  printf '\n== install: %s\n' "$part"
  case "$part" in
    demo) as_user 'cd stele && rm -rf stele-demo && cargo run -- demo --exit' ;;
    test) as_user 'cd stele && cargo test --workspace --no-fail-fast' ;;
    git) as_user "$install --git file:///home/user/stele stele && $demo" ;;
    archive) as_user "tar --extract --touch --file stele.tar.gz && $install --path source/cli && $demo" ;;
  esac
  echo "== install: $part passed"
done
