#!/usr/bin/env bash
# Runs a private Docker daemon in its own network, mount, PID and cgroup namespaces. Its containers have no outside network.
# Needs root, cgroup v1, and the Debian packages docker.io, catatonit and iproute2.
#
# Usage: DOCKER_STATE=DIR docker.sh up | run COMMAND... | down
#   up    creates DIR, which must not exist, and starts the daemon
#   run   runs a command in the daemon's network namespace, with DOCKER_HOST set
#   down  stops the daemon and its containers, and removes DIR; it also cleans up after a failed `up`
set -euo pipefail

state="$(realpath -m "${DOCKER_STATE:?set DOCKER_STATE to a folder that does not exist yet}")"
self="$(realpath "$0")"
# `down` removes only a folder that has this file.
marker="$state/stele-docker"
export DOCKER_HOST="unix://$state/docker.sock"

fail() {
  echo "docker.sh: $*" >&2
  exit 1
}

# Prints the start time of a process that runs. With the process id, it identifies the process even if ids are reused.
start_time() { sed 's/.*) //' "/proc/$1/stat" 2>/dev/null | awk '$1 != "Z" { print $20 }'; }

# Prints the process id of the namespaces' init process. Fails if that process has ended.
init_pid() {
  local pid started
  [ -f "$state/init" ] && read -r pid started <"$state/init" && [ -n "$started" ] &&
    [ "$(start_time "$pid")" = "$started" ] && echo "$pid"
}

# Creates a child of the caller's cgroup in each hierarchy, and lists them in $state/cgroups.
create_cgroups() {
  local controllers path hierarchy cgroup
  while IFS=: read -r _ controllers path; do
    hierarchy="${controllers#name=}"
    hierarchy="${hierarchy:-unified}"
    [ -d "/sys/fs/cgroup/$hierarchy" ] || continue
    cgroup="/sys/fs/cgroup/$hierarchy${path%/}/stele-docker-$$"
    mkdir "$cgroup"
    echo "$hierarchy $cgroup" >>"$state/cgroups"
    if [ "$hierarchy" = cpuset ]; then
      cat "$cgroup/../cpuset.cpus" >"$cgroup/cpuset.cpus"
      cat "$cgroup/../cpuset.mems" >"$cgroup/cpuset.mems"
    fi
  done </proc/self/cgroup
}

up() {
  local launcher pid cgroup
  [ "$(id -u)" -eq 0 ] || fail "must run as root"
  [ ! -e /sys/fs/cgroup/cgroup.controllers ] || fail "needs cgroup v1, but this machine has only cgroup v2"
  [[ "$state" != /run/* && "$state" != /var/lib/* ]] || fail "DOCKER_STATE must be outside /run and /var/lib, which are replaced"
  mkdir -m 711 "$state"
  touch "$marker" "$state/cgroups"
  mkdir -m 711 "$state/var-lib" "$state/etc-docker"
  echo '{}' >"$state/etc-docker/daemon.json"
  echo 'nameserver 127.0.0.1' >"$state/resolv.conf"
  create_cgroups
  (
    while read -r _ cgroup; do echo "$BASHPID" >"$cgroup/cgroup.procs"; done <"$state/cgroups"
    exec env -i PATH=/usr/sbin:/usr/bin:/sbin:/bin DOCKER_STATE="$state" \
      setsid unshare --net --mount --pid --uts --ipc --cgroup --fork --kill-child --mount-proc --propagation private \
      catatonit -- "$self" boot
  ) </dev/null >"$state/log" 2>&1 &
  launcher=$!
  for _ in {1..600}; do
    if [ ! -f "$state/init" ] && pid="$(pgrep -P "$launcher" -x catatonit)"; then
      echo "$pid $(start_time "$pid")" >"$state/init"
    fi
    if [ -f "$state/init" ] && /usr/bin/docker version >/dev/null 2>&1; then return; fi
    [ -n "$(start_time "$launcher")" ] || break
    sleep 0.2
  done
  tail -n 20 "$state/log" >&2
  fail "the daemon did not start"
}

# Runs inside the new namespaces. It hides or protects the host's files that the daemon would change.
boot() {
  local hierarchy cgroup
  if [ "$PPID" -ne 1 ] || [ "$(cat /proc/1/comm)" != catatonit ]; then fail "'boot' is internal; use 'up'"; fi
  mount -t tmpfs tmpfs /run
  mkdir /run/cgroup
  mount -t tmpfs -o mode=755 tmpfs /run/cgroup
  while read -r hierarchy cgroup; do
    mkdir "/run/cgroup/$hierarchy"
    mount --bind "$cgroup" "/run/cgroup/$hierarchy"
  done <"$state/cgroups"
  umount --recursive --lazy /sys
  mount -t sysfs -o ro sysfs /sys
  mount --move /run/cgroup /sys/fs/cgroup
  # Only the network sysctls belong to a namespace, so only they stay writable.
  mount --bind /proc/sys /proc/sys
  mount --bind /proc/sys/net /proc/sys/net
  mount -o remount,bind,ro /proc/sys
  mount --bind "$state/var-lib" /var/lib
  mount --bind "$state/etc-docker" /etc/docker
  mount --bind "$state/resolv.conf" /etc/resolv.conf
  mount --make-rshared /
  ip link set lo up
  exec dockerd --host "$DOCKER_HOST" --oom-score-adjust 0
}

run() {
  local pid
  pid="$(init_pid)" || fail "no daemon runs in $state; use 'up' first"
  exec nsenter --target "$pid" --net \
    env -u http_proxy -u https_proxy -u HTTP_PROXY -u HTTPS_PROXY -u DOCKER_CONTEXT DOCKER_CONFIG="$state/cli" "$@"
}

remove_cgroups() {
  local cgroup status=0
  while read -r _ cgroup; do
    if [[ "$cgroup" == /sys/fs/cgroup/*/stele-docker-* && -d "$cgroup" ]]; then
      find "$cgroup" -depth -type d -exec rmdir {} + 2>/dev/null || status=1
    fi
  done <"$state/cgroups"
  return "$status"
}

down() {
  local pid
  [ -e "$state" ] || return 0
  [ -f "$marker" ] || fail "$state was not created by 'up', so it is left alone"
  # The end of the init process ends every process of its PID namespace.
  if pid="$(init_pid)"; then kill -KILL "$pid"; fi
  # A cgroup can be removed only when its last process has ended.
  for _ in {1..300}; do
    if remove_cgroups; then
      rm -rf --one-file-system "$state"
      return
    fi
    sleep 0.2
  done
  fail "processes remain in the cgroups that $state/cgroups lists"
}

case "${1:-}" in
  up | boot | down) "$1" ;;
  run) run "${@:2}" ;;
  *) fail "usage: DOCKER_STATE=DIR docker.sh up | run COMMAND... | down" ;;
esac
