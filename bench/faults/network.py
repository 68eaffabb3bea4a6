"""A private network. Each host is a network namespace, and this process is the router between them. No route leads outside."""

import os
import subprocess
import sys
from collections.abc import Iterable
from pathlib import Path

PORT = 7000
_MARKER = "PARTITIONS_IS_ISOLATED"


def isolate() -> None:
    """Restarts this script in namespaces of its own. All hosts, rules and processes end with it."""
    if _MARKER not in os.environ:
        command = ["unshare", "--net", "--mount-proc", "--pid", "--kill-child", sys.executable, *sys.argv]
        os.execvpe("unshare", command, os.environ | {_MARKER: "1"})
    Path("/run/netns").mkdir(exist_ok=True)
    _run("mount -t tmpfs none /run/netns", "ip link set lo up", "nft add table ip faults")
    _run("nft add chain ip faults routed { type filter hook forward priority 0 ; }")
    Path("/proc/sys/net/ipv4/ip_forward").write_text("1")


def _run(*commands: str) -> None:
    for command in commands:
        subprocess.run(command.split(), check=True)


class Network:
    """Creates a host when it is first named. The router itself always reaches all hosts."""

    def __init__(self) -> None:
        self._subnets: dict[str, str] = {}

    def ip(self, host: str) -> str:
        if host not in self._subnets:
            subnet = self._subnets[host] = f"10.77.{len(self._subnets)}"
            _run(f"ip netns add {host}", f"ip link add name {host} up type veth peer name uplink netns {host}")
            _run(f"ip address add {subnet}.1/24 dev {host}")
            inside = ["link set lo up", "link set dev uplink up", f"address add {subnet}.2/24 dev uplink", f"route add default via {subnet}.1"]
            _run(*(f"ip -n {host} {command}" for command in inside))
        return f"{self._subnets[host]}.2"

    def address(self, host: str) -> str:
        return f"{self.ip(host)}:{PORT}"

    def cut(self, host: str, others: Iterable[str]) -> None:
        for other in others:
            for sender, receiver in ((host, other), (other, host)):
                _run(f"nft add rule ip faults routed ip saddr {self.ip(sender)} ip daddr {self.ip(receiver)} drop")

    def block_port(self, host: str) -> None:
        """The connections that the host opens still work."""
        _run(f"nft add rule ip faults routed ip daddr {self.ip(host)} tcp dport {PORT} drop")

    def heal(self) -> None:
        _run("nft flush chain ip faults routed")
