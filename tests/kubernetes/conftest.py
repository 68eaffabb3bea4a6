"""Fixtures. The tests run inside the cluster's namespaces (see run.sh), so they reach pods and Services directly."""

import contextlib

import pytest
from harness.server import Server
from release import NODE, Release, fetch, merged, resources, wait_for

KEY = "stele-test"
ENDPOINT = f"http://{NODE}:9000"
REPLICATED_WAL = {"persistence": {"enabled": True}, "settings": {"log": "replicated"}}
RELEASES = []


@pytest.fixture(scope="session")
def spawn(tmp_path_factory):
    """A context manager that runs a server, and yields the file with its output."""

    @contextlib.contextmanager
    def server(*command, env=None):
        folder = tmp_path_factory.mktemp("server")
        with Server(command, folder / "log", variables=env, cwd=folder):
            yield folder / "log"

    return server


@pytest.fixture(scope="session")
def minio(spawn, tmp_path_factory):
    data = tmp_path_factory.mktemp("minio")
    (data / "stele").mkdir()
    env = {"MINIO_ROOT_USER": KEY, "MINIO_ROOT_PASSWORD": KEY, "MINIO_UPDATE": "off", "MINIO_BROWSER": "off"}
    with spawn("minio", "server", "--address", f"{NODE}:9000", "--certs-dir", "certs", data, env=env):
        wait_for("MinIO", lambda: fetch(f"{ENDPOINT}/minio/health/cluster") == "")
        yield


@pytest.fixture(scope="session")
def release():
    """A context manager for a release that is not yet deployed."""

    @contextlib.contextmanager
    def create(namespace, values):
        RELEASES.append(Release(namespace, values))
        try:
            yield RELEASES[-1]
        finally:
            RELEASES.pop().remove()

    return create


@pytest.fixture(scope="session")
def cluster_release(release, minio):
    """The same, with 3 masters, 3 tablet servers and 2 gateways on MinIO, and with TLS for clients."""

    @contextlib.contextmanager
    def create(namespace, changes, secret_key=KEY):
        values = {
            "mode": "cluster",
            "store": {"url": f"s3://stele/{namespace}", "endpoint": ENDPOINT, "allowHttp": True, "existingSecret": "store"},
            "tls": {"server": {"enabled": True}},
            "master": {"replicas": 3, "resources": resources("512Mi")},
            "tabletserver": {"replicas": 3, "resources": resources("1Gi")},
            "gateway": {"replicas": 2, "resources": resources("2Gi")},
        }
        with release(namespace, merged(values, changes)) as created:
            keys = [f"--from-literal=AWS_ACCESS_KEY_ID={KEY}", f"--from-literal=AWS_SECRET_ACCESS_KEY={secret_key}"]
            created.kubectl("create", "secret", "generic", "store", *keys)
            yield created

    return create


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport():
    report = yield
    if report.failed and RELEASES:
        report.sections.append(("pods", RELEASES[-1].diagnostics()))
    return report
