"""A server takes its zone from its Kubernetes node. The API is a mock."""

import json
import threading
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path

import pytest
from harness import processes
from harness.rest import wait_for


class Nodes(BaseHTTPRequestHandler):
    def do_GET(self) -> None:
        labels = {"topology.kubernetes.io/zone": "west"} if self.path.startswith("/api/v1/nodes/labelled") else {}
        self.send_response(200)
        self.end_headers()
        self.wfile.write(json.dumps({"apiVersion": "meta.k8s.io/v1", "kind": "PartialObjectMetadata", "metadata": {"labels": labels}}).encode())


@pytest.mark.parametrize(("node", "zone"), [("labelled", "west"), pytest.param("bare", None, marks=pytest.mark.long)])
def test_a_server_has_the_zone_of_its_node(binary: str, tmp_path: Path, node: str, zone: str | None) -> None:
    with HTTPServer(("127.0.0.1", 0), Nodes) as api:
        threading.Thread(target=api.handle_request, daemon=True).start()
        kubeconfig = {
            "current-context": "mock",
            "contexts": [{"name": "mock", "context": {"cluster": "mock"}}],
            "clusters": [{"name": "mock", "cluster": {"server": f"http://127.0.0.1:{api.server_port}"}}],
        }
        (tmp_path / "kubeconfig").write_text(json.dumps(kubeconfig))
        variables, options = {"STELE_KUBECONFIG": str(tmp_path / "kubeconfig")}, [f"--zone=kubernetes-node:{node}"]
        with processes.cluster(binary, tmp_path, servers=1, master_count=1, server_options=options, workers=0, variables=variables) as cluster:
            wait_for("the zone", lambda: cluster.rest.get("/v1/admin/servers")["servers"][0].get("zone") == zone)
            assert ("has no zone" in cluster.servers[0].output()) == (zone is None)
