"""A Helm release of the chart in a namespace of its own, and the commands that tests run against it."""

import base64
import json
import os
import ssl
import subprocess
import tempfile
import time
import urllib.request
from pathlib import Path
from urllib.parse import urlsplit

ROOT = Path(__file__).resolve().parents[2]
CHART = ROOT / "helm/stele"
# The node's address in cluster.sh. Pods reach the servers that listen there.
NODE = "10.244.0.1"
IMAGE = {"repository": "localhost/stele", "tag": "test", "pullPolicy": "Never"}
# The admin token of each release, by the host name of its Service.
TOKENS = {}
# Trusts the CAs of all releases.
TLS = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)


def run(*command, stdin=None, cwd=None, timeout=600, env=None):
    done = subprocess.run(command, input=stdin, cwd=cwd, env=env, capture_output=True, text=True, timeout=timeout, check=False)
    assert done.returncode == 0, f"{' '.join(map(str, command))} failed:\n{done.stdout}{done.stderr}"
    return done.stdout


def wait_for(what, condition, seconds=180):
    """Returns the first true result of `condition`. A failed request counts as false."""
    deadline, last = time.monotonic() + seconds, None
    while time.monotonic() < deadline:
        try:
            if last := condition():
                return last
        except OSError as error:
            last = error
        time.sleep(0.5)
    raise AssertionError(f"waited {seconds} s for {what}; the last result was {last!r}")


def authorization(url):
    token = TOKENS.get(urlsplit(url).hostname)
    return {"Authorization": f"Bearer {token}"} if token else {}


def fetch(url, body=None, headers=None):
    data = None if body is None else json.dumps(body).encode()
    request = urllib.request.Request(url, data, authorization(url) | (headers or {}))
    with urllib.request.urlopen(request, timeout=90, context=TLS) as response:
        return response.read().decode()


def sql(url, query):
    lines = fetch(f"{url}/v1/sql", {"query": query}, {"Accept": "application/x-ndjson"})
    return [json.loads(line) for line in lines.splitlines()]


def resources(memory):
    """All pods share one small node, so they request almost no CPU."""
    return {"requests": {"cpu": "10m", "memory": "64Mi"}, "limits": {"memory": memory}}


def merged(base, changes):
    nested = {key: merged(base[key], value) for key, value in changes.items() if isinstance(base.get(key), dict) and value}
    return base | changes | nested


class Release:
    """The release `stele`. Its namespace enforces the restricted pod security standard."""

    def __init__(self, namespace, values):
        self.namespace, self.values = namespace, merged({"image": IMAGE}, values)
        self.host, self.temporary = f"stele.{namespace}.svc.cluster.local", tempfile.TemporaryDirectory()
        # Has a file for each key of the generated Secret.
        self.credentials = Path(self.temporary.name)
        run("kubectl", "create", "namespace", namespace)
        run("kubectl", "label", "namespace", namespace, "pod-security.kubernetes.io/enforce=restricted")

    def kubectl(self, *arguments):
        return run("kubectl", "--namespace", self.namespace, *arguments)

    def helm(self, *arguments, stdin=None):
        return run("helm", "--namespace", self.namespace, *arguments, stdin=stdin)

    def deploy(self, changes=None, wait=True, chart=CHART):
        self.values = merged(self.values, changes or {})
        flags = ["--wait", "--timeout", "6m"] if wait else []
        notes = self.helm("upgrade", "--install", "stele", chart, "--values", "-", *flags, stdin=json.dumps(self.values))
        self.read_credentials()
        return notes

    def read_credentials(self):
        if secret := self.kubectl("get", "secret", "stele-credentials", "--ignore-not-found", "--output", "json").strip():
            for key, value in json.loads(secret)["data"].items():
                (self.credentials / key).write_bytes(base64.b64decode(value))
            token = (self.credentials / "admin-token").read_text()
            assert TOKENS.setdefault(self.host, token) == token, "an upgrade keeps the Secret"
            TLS.load_verify_locations(self.credentials / "ca.crt")

    def remove(self):
        self.kubectl("delete", "statefulsets,deployments", "--all")
        self.kubectl("delete", "pods", "--all", "--grace-period=1")
        self.temporary.cleanup()

    def pods(self, component=None):
        selector = ["--selector", f"app.kubernetes.io/component={component}"] if component else []
        return json.loads(self.kubectl("get", "pods", "--output", "json", *selector))["items"]

    def names(self, component):
        return [pod["metadata"]["name"] for pod in self.pods(component)]

    def pod_ip(self, name):
        return self.kubectl("get", "pod", name, "--output", "jsonpath={.status.podIP}")

    def settle(self):
        """Waits until each server role has its number of replicas, all of them ready."""

        def settled(role):
            pods = self.pods(role)
            ready = [pod for pod in pods if is_ready(pod) and "deletionTimestamp" not in pod["metadata"]]
            return len(ready) == len(pods) == self.values[role]["replicas"]

        wait_for("all pods to be ready", lambda: all(settled(role) for role in ("master", "tabletserver", "gateway")), 300)

    @property
    def url(self):
        scheme = "https" if self.values.get("tls", {}).get("server", {}).get("enabled") else "http"
        return f"{scheme}://{self.host}:8080"

    def get(self, path):
        return json.loads(fetch(self.url + path))

    def stele(self, *arguments, stdin=None, cwd=None):
        env = {"STELE_TOKEN": TOKENS[self.host], "STELE_CA_FILE": str(self.credentials / "ca.crt")} if self.host in TOKENS else {}
        return run(os.environ["STELE_TEST_BINARY"], *arguments, "--url", self.url, stdin=stdin, cwd=cwd, env=os.environ | env)

    def masters(self):
        return wait_for("the list of masters", lambda: self.get("/v1/admin/masters")["masters"])

    def leader(self):
        return next(master["address"].split(".")[0] for master in self.masters() if master["leads"])

    def diagnostics(self):
        logs = (f"--- {name}\n{logs_of(self.namespace, name)}" for name in self.names(None))
        return "\n".join([self.kubectl("get", "pods", "--output", "wide"), *logs])


def is_ready(pod):
    return any(c["type"] == "Ready" and c["status"] == "True" for c in pod["status"].get("conditions", []))


def logs_of(namespace, pod):
    command = ["kubectl", "--namespace", namespace, "logs", pod, "--all-containers", "--tail", "25"]
    return subprocess.run(command, capture_output=True, text=True, check=False).stdout
