"""Renders the chart's values for sources and exports."""

import pytest
from test_chart import CLUSTER, FULL, env, find, main, pods, render, selects, template

ACCESS = {"existingSecret": "files", "envSecret": "variables", "exportLocations": ["s3://a/b", "s3://c"]}
GRANTED = ["files", "variables", "s3://a/b,s3://c"]
RULE = {"to": [{"ipBlock": {"cidr": "192.0.2.7/32"}}], "ports": [{"port": 3306}]}


def access(values):
    """The connector Secrets and export locations of each pod that has any."""
    found = {}
    for component, pod in pods(render(values)).items():
        mounts = [mount["name"] for mount in main(pod)["volumeMounts"] if mount["mountPath"] == "/run/secrets/stele"]
        granted = [volume["secret"]["secretName"] for volume in pod["spec"]["volumes"] if volume["name"] in mounts]
        granted += [source["secretRef"]["name"] for source in main(pod).get("envFrom", []) if source.get("prefix") == "STELE_SECRET_"]
        granted += filter(None, [env(pod).get("STELE_EXPORT_LOCATIONS")])
        if granted:
            found[component] = granted
    return found


def test_only_pods_that_run_connectors_get_their_secrets():
    assert access({"connectors": ACCESS, "store": FULL["store"]}) == {"standalone": GRANTED}
    values = FULL | {"connectors": ACCESS | {"pods": {"all": {}}}}
    assert access(values) == {"gateway": GRANTED, "connector-all": GRANTED}
    assert access(values | {"gateway": {"settings": {"connectors": False}}}) == {"connector-all": GRANTED}


def test_a_pod_replaces_or_drops_what_it_inherits():
    own = {"only": ["source/a"], "existingSecret": "own", "envSecret": "", "exportLocations": []}
    values = CLUSTER | {"connectors": ACCESS | {"pods": {"a": own, "b": {"only": ["source/b"]}}}}
    assert access(values) == {"gateway": GRANTED, "connector-a": ["own"], "connector-b": GRANTED}


def test_the_values_of_an_older_release_still_render():
    assert render(CLUSTER | {"connectors": None}) == render(CLUSTER)


def test_a_pod_runs_its_connectors_with_the_cluster_certificate_and_no_admin_token():
    manifests = render(CLUSTER | {"connectors": {"pods": {"a": {"only": ["source/a", "export/app.t.redis"], "replicas": 2}}}})
    spec = find(manifests, "Deployment", "stele-connector-a")["spec"]
    variables, gateway = env(spec["template"]), env(pods(manifests)["gateway"])
    assert (spec["replicas"], main(spec["template"])["args"], variables["STELE_ONLY"]) == (2, ["connector"], "source/a,export/app.t.redis")
    assert all(variables[name] == gateway[name] for name in ("STELE_MASTERS", "STELE_CLUSTER_CERT_FILE", "STELE_METRICS_TOKEN_FILE"))
    assert "admin-token" not in str(spec)


@pytest.mark.parametrize("rules", [[], [RULE]])
def test_egress_rules_restrict_only_their_pod(rules):
    manifests = render(FULL | {"connectors": {"pods": {"a": {"only": ["source/a"], "egress": rules}, "b": {"only": ["source/b"]}}}})
    policy = find(manifests, "NetworkPolicy", "stele-connector-a")["spec"]
    assert [name for name, pod in pods(manifests).items() if selects(policy["podSelector"]["matchLabels"], pod)] == ["connector-a"]
    release, dns, *others = policy["egress"]
    assert all(selects(release["to"][0]["podSelector"]["matchLabels"], pods(manifests)[role]) for role in ("master", "tabletserver"))
    assert {port["port"] for port in dns["ports"]} == {53} and others == rules


@pytest.mark.parametrize(
    ("base", "declared", "message"),
    [
        ({}, {"a": {}}, "applies only to a cluster"),
        (CLUSTER, {"fourteen-chars": {}}, "invalid name"),
        (CLUSTER, {"a": {}, "b": {"only": ["source/b"]}}, "list its own"),
        (CLUSTER, {"a": {"only": ["source/b"]}, "b": {"only": ["source/b"]}}, "already runs"),
        (CLUSTER, {"a": {"only": ["shop"]}}, "only"),
        (CLUSTER, {"a": {"egress": [RULE]}}, "needs networkPolicy.enabled"),
        (FULL, {"a": {"egress": [{"to": []}]}}, "egress"),
        (CLUSTER, {"a": {"resources": {"requests": {"memory": "3Gi"}}}}, "exceeds the limit"),
    ],
)
def test_a_bad_pod_fails_with_its_name(base, declared, message):
    done = template(base | {"connectors": {"pods": declared}})
    assert done.returncode != 0 and message in done.stderr and "connectors.pods." in done.stderr.replace("/", "."), done.stderr
