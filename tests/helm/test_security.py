"""Renders the chart's authentication and TLS values."""

import json
import shutil

import pytest
from test_chart import (
    CHART,
    CLUSTER,
    FULL,
    SECURE,
    SYNC,
    env,
    find,
    main,
    of_kind,
    pods,
    render,
    template,
)

ISSUER = {"issuerRef": {"kind": "Issuer", "name": "ca"}}
# From an open cluster to one with authentication.
STEPS = [{"auth": {"enabled": False}, "tls": {"cluster": {"mode": mode}}} for mode in ("", "accept", "prefer", "require")]
STEPS.append({"auth": {"enabled": True}})


def secret_files(pod):
    """The Secret and the key behind each variable that names a file. test_backups.py covers the backup key."""
    mounts = {mount["name"]: mount["mountPath"] for mount in main(pod)["volumeMounts"] if "subPath" not in mount}
    secrets = {volume["name"]: volume["secret"] for volume in pod["spec"]["volumes"] if volume["name"].startswith("stele-")}
    files = {f"{mounts[name]}/{item['path']}": (s["secretName"], item["key"]) for name, s in secrets.items() for item in s["items"]}
    named = {name: files[path] for name, path in env(pod).items() if name.endswith("_FILE") and name != "STELE_BACKUP_KEY_FILE"}
    assert set(named.values()) == set(files.values()), "every mounted key is used"
    return named


def test_authentication_is_on_by_default():
    found = pods(render(CLUSTER)) | pods(render({}))
    for role in ("standalone", "master", "gateway"):
        assert env(found[role])["STELE_AUTH"] == "true"
        assert secret_files(found[role])["STELE_ADMIN_TOKEN_FILE"] == ("stele-credentials", "admin-token")
    assert {env(found[role])["STELE_CLUSTER_TLS_MODE"] for role in ("master", "tabletserver", "gateway")} == {"require"}


def test_each_pod_gets_only_the_keys_that_it_needs():
    role = {"ca.crt", "cluster.crt", "cluster.key", "server.crt", "server.key", "metrics-token"}
    client = {"ca.crt", "admin-token"}
    server = role | client | {"client-secret"}
    expected = {"master": server, "gateway": server, "sync": client, "test": client, "credentials": set()}
    for component, pod in pods(render(SECURE)).items():
        assert {key for _, key in secret_files(pod).values()} == expected.get(component, role), component


def test_single_sign_on_reaches_the_pods_that_serve_clients():
    found = pods(render(SECURE)) | pods(render({"auth": SECURE["auth"]}))
    for role in ("standalone", "master", "gateway"):
        variables = env(found[role])
        assert (variables["STELE_OIDC_SCOPES"], variables["STELE_OIDC_SERVICE_CLAIM"]) == ("email,roles", "s")
        assert secret_files(found[role])["STELE_OIDC_CLIENT_SECRET_FILE"] == ("sso", "client-secret")
        assert "STELE_OIDC_EXISTING_SECRET" not in variables


def test_the_job_can_only_create_a_secret():
    manifests = render(SECURE)
    assert not of_kind(manifests, "Secret")
    assert find(manifests, "Role", "stele-credentials")["rules"] == [{"apiGroups": [""], "resources": ["secrets"], "verbs": ["create"]}]
    assert "stele.data.svc.cluster.local" in main(pods(manifests)["credentials"])["args"][-1].split(",")


def test_without_authentication_nothing_is_generated_or_mounted():
    manifests = render(FULL | {"auth": {"enabled": False}})
    assert not of_kind(manifests, "Job") and not any(map(secret_files, pods(manifests).values()))


def test_existing_secrets_replace_the_generated_one():
    tls = {"cluster": {"existingSecret": "roles"}, "server": {"enabled": True, "existingSecret": "clients"}}
    found = pods(render(CLUSTER | {"auth": {"existingSecret": "tokens"}, "tls": tls, "sync": SYNC | {"tokenSecret": "deployer"}}))
    files = secret_files(found["gateway"])
    assert "credentials" not in found and files["STELE_ADMIN_TOKEN_FILE"] == ("tokens", "admin-token")
    assert (files["STELE_CLUSTER_KEY_FILE"], files["STELE_TLS_KEY_FILE"]) == (("roles", "tls.key"), ("clients", "tls.key"))
    assert secret_files(found["sync"]) == {"STELE_CA_FILE": ("clients", "ca.crt"), "STELE_TOKEN_FILE": ("deployer", "token")}
    assert env(found["sync"])["STELE_URL"] == "https://stele.data.svc.cluster.local:8080"


def test_cert_manager_issues_what_the_pods_mount_and_prometheus_trusts():
    tls = {"cluster": ISSUER | {"name": "roles.example"}, "server": ISSUER | {"enabled": True, "hosts": ["stele.example.com"]}}
    manifests = render(CLUSTER | {"tls": tls, "monitoring": {"serviceMonitor": {"enabled": True}}})
    cluster, server = (find(manifests, "Certificate", f"stele-{kind}-tls")["spec"] for kind in ("cluster", "server"))
    pod = pods(manifests)["tabletserver"]
    files = secret_files(pod)
    assert (files["STELE_CLUSTER_CERT_FILE"][0], files["STELE_TLS_CERT_FILE"][0]) == (cluster["secretName"], server["secretName"])
    assert cluster["dnsNames"] == [env(pod)["STELE_CLUSTER_TLS_NAME"]] == ["roles.example"]
    assert "client auth" in cluster["usages"] and "client auth" not in server["usages"]
    (endpoint,) = find(manifests, "ServiceMonitor", "stele")["spec"]["endpoints"]
    assert endpoint["scheme"] == "https" and {endpoint["tlsConfig"]["serverName"], "stele.example.com"} <= set(server["dnsNames"])
    assert tuple(endpoint["authorization"]["credentials"].values()) == files["STELE_METRICS_TOKEN_FILE"]


@pytest.mark.parametrize(("url", "variable"), [("s3://b", "AWS_SSE_KMS_KEY_ID"), ("gs://b", "GOOGLE_KMS_KEY_NAME")])
def test_the_kms_key_reaches_the_store(url, variable):
    assert env(pods(render({"store": {"url": url, "kmsKey": "key"}}))["standalone"])[variable] == "key"


@pytest.mark.parametrize("running", range(len(STEPS)))
def test_an_upgrade_takes_one_step_at_a_time(running, tmp_path):
    # In this copy of the chart, the lookup reads the running StatefulSets from a file.
    chart = shutil.copytree(CHART, tmp_path / "stele")
    sets = {found["metadata"]["name"]: found for found in of_kind(render(CLUSTER | STEPS[running]), "StatefulSet")}
    (chart / "running.json").write_text(json.dumps(sets))
    checks = chart / "templates/validate-upgrade.yaml"
    lookup = 'lookup "apps/v1" "StatefulSet" $.Release.Namespace $name'
    checks.write_text(checks.read_text().replace(lookup, 'dig $name dict ($.Files.Get "running.json" | fromJson)'))
    for target, values in enumerate(STEPS):
        done = template(CLUSTER | values, chart=chart)
        assert "one step per upgrade" in done.stderr if abs(target - running) > 1 else done.returncode == 0, (target, done.stderr)
    assert ("set auth.enabled=false" in template(CLUSTER, chart=chart).stderr) != STEPS[running]["auth"]["enabled"]
