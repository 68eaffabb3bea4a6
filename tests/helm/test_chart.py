"""Renders the Helm chart and checks the manifests. Needs `helm` on PATH, but no Kubernetes."""

import json
import re
import shutil
import subprocess
from pathlib import Path

import pytest
import yaml

ROOT = Path(__file__).resolve().parents[2]
CHART = ROOT / "helm" / "stele"
EXAMPLES = sorted((CHART / "examples").glob("*.yaml"))
CLUSTER = {"mode": "cluster", "store": {"url": "s3://bucket/prefix"}}
SYNC = {"enabled": True, "git": "https://git.example.com/tables.git"}
FULL = {
    "mode": "cluster",
    "store": {"url": "gs://bucket", "existingSecret": "keys", "gcsKey": {"secret": "gcs"}, "podLabels": {"identity": "on"}},
    "backup": {"location": "gs://backups/stele", "keySecret": "backup-key", "continuous": True},
    "master": {"initContainers": [{"name": "mine", "image": "mine"}]},
    "tabletserver": {"persistence": {"enabled": True}, "settings": {"log": "disk"}},
    "gateway": {"autoscaling": {"enabled": True}},
    "controller": {"enabled": True},
    "connectors": {"existingSecret": "passwords", "exportLocations": ["gs://lake"], "pods": {"longest-names": {}}},
    "sync": SYNC | {"git": "git@git.example.com:tables.git", "existingSecret": "git"},
    "ingress": {"enabled": True, "hosts": ["stele.example.com", "*.example.com"]},
    "networkPolicy": {"enabled": True, "monitoring": [{"namespaceSelector": {}}]},
    "tracing": {"endpoint": "http://collector:4317", "sampleRatio": 0.25},
    "monitoring": {"podAnnotations": True},
}
CONSOLE = CLUSTER | {
    "console": {"service": {"port": 80}, "ingress": {"enabled": True, "className": "internal", "hosts": ["console.example.com"]}},
    "ingress": FULL["ingress"],
}
OIDC = {"issuer": "https://a.example", "clientId": "c", "audiences": ["a", "b"], "userClaim": "u", "groupsClaim": "g", "adminGroup": "x"}
OIDC |= {"existingSecret": "sso", "scopes": ["email", "roles"], "serviceClaim": "s"}
SECURE = FULL | {"auth": {"oidc": OIDC}, "tls": {"server": {"enabled": True}}}
RESTORE = CLUSTER | {"master": {"restore": True}}
STANDALONE_RESTORE = {"store": CLUSTER["store"], "standalone": {"restore": True}}
PORTS = {"master": 7700, "tabletserver": 7710, "gateway": 8080, "standalone": 8080, "updater": 7720, "controller": 7730}
PORTS["connector-longest-names"] = 7740
STAGE_PORT = {"name": "stages", "containerPort": 7711}
POSTGRES_PORT = {"name": "postgres", "containerPort": 5432}
COMPONENT = "app.kubernetes.io/component"

SHAPES = {"standalone": {}, "cluster": CLUSTER, "full": SECURE, "restore": RESTORE, "standalone-restore": STANDALONE_RESTORE}
every_shape = pytest.mark.parametrize("values", SHAPES.values(), ids=SHAPES.keys())


def template(values, *options, release="stele", chart=CHART):
    command = ["helm", "template", release, chart, "--namespace", "data", "--values", "-", *options]
    return subprocess.run(command, input=json.dumps(values), capture_output=True, text=True, check=False)


def render(values, *options, **where):
    done = template(values, *options, **where)
    assert done.returncode == 0, done.stderr
    return [manifest for manifest in yaml.safe_load_all(done.stdout) if manifest]


def of_kind(manifests, *kinds):
    return [manifest for manifest in manifests if manifest["kind"] in kinds]


def find(manifests, kind, name):
    (found,) = [manifest for manifest in of_kind(manifests, kind) if manifest["metadata"]["name"] == name]
    return found


def pods(manifests):
    """Every pod and pod template by component, including the controller's template for updaters."""
    found = [workload["spec"]["template"] for workload in of_kind(manifests, "StatefulSet", "Deployment", "Job")]
    found += [yaml.safe_load(config["data"]["pod.yaml"]) for config in of_kind(manifests, "ConfigMap") if "pod.yaml" in config["data"]]
    return {pod["metadata"]["labels"][COMPONENT]: pod for pod in found + of_kind(manifests, "Pod")}


def main(pod):
    return pod["spec"]["containers"][0]


def containers(pod):
    return pod["spec"].get("initContainers", []) + pod["spec"]["containers"]


def env(pod):
    variables = {variable["name"]: variable.get("value") for variable in main(pod)["env"]}
    assert len(variables) == len(main(pod)["env"]), "a variable is set twice"
    return variables


def selects(selector, pod):
    return selector.items() <= pod["metadata"]["labels"].items()


@pytest.mark.parametrize("example", [CHART / "values.yaml", *EXAMPLES], ids=lambda path: path.stem)
def test_defaults_and_examples_pass_lint_and_render(example):
    done = subprocess.run(["helm", "lint", "--strict", CHART, "--values", example], capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stdout + done.stderr
    # Lint ignores `fail`.
    assert render({}, "--values", example)


@every_shape
def test_rendering_twice_gives_the_same_bytes(values):
    first = template(values).stdout
    assert first and first == template(values).stdout


def test_no_template_depends_on_the_cluster_or_on_chance():
    for path in (CHART / "templates").rglob("*.*"):
        used = re.findall(r"\{\{[^}]*\b(lookup|rand[A-Z]\w+|uuidv4|now|gen[A-Z]\w+)\b", path.read_text())
        assert used == (["lookup"] if path.name == "validate-upgrade.yaml" else []), path


def test_the_upgrade_checks_can_only_fail():
    text = re.sub(r"(?s)\{\{- /\*.*?\*/( -)?\}\}", "", (CHART / "templates" / "validate-upgrade.yaml").read_text())
    for line in filter(None, map(str.strip, text.splitlines())):
        assert re.fullmatch(r"\{\{- (if|with|range|end|fail|\$\w+ :=) [^{}]*\}\}", line), line
    assert re.findall(r"\b(?:set|unset|merge\w*) ([$.]\S*)", text) == ["$running"]


def test_the_comments_of_the_values_show_the_defaults():
    text = (CHART / "values.yaml").read_text()
    roles = text[text.index("\nstandalone:") : text.index("# ---- Network")]
    uncommented = re.sub(r"(?m)^  # ", "  ", re.sub(r"(?m)^(\w+): \{\}$", r"\1:", roles))
    assert yaml.safe_load(uncommented) == yaml.safe_load((CHART / "defaults.yaml").read_text())


@every_shape
def test_every_pod_meets_the_restricted_standard(values):
    for component, pod in pods(render(values)).items():
        spec = pod["spec"]
        assert spec["securityContext"]["runAsNonRoot"] and spec["securityContext"]["runAsUser"] == 65532
        assert spec["securityContext"]["seccompProfile"] == {"type": "RuntimeDefault"}
        assert not {"hostNetwork", "hostPID", "hostIPC"} & spec.keys()
        assert spec["automountServiceAccountToken"] == (component in ("controller", "credentials"))
        for volume in spec["volumes"]:
            assert volume.keys() - {"name"} <= {"configMap", "downwardAPI", "emptyDir", "persistentVolumeClaim", "secret"}
            assert "emptyDir" not in volume or volume["emptyDir"]["sizeLimit"]
        for container in containers(pod):
            expected = {"allowPrivilegeEscalation": False, "readOnlyRootFilesystem": True, "capabilities": {"drop": ["ALL"]}}
            assert container["securityContext"] == expected


@every_shape
def test_every_pod_is_limited_and_needs_no_shell(values):
    for component, pod in pods(render(values)).items():
        container = main(pod)
        assert pod["spec"]["enableServiceLinks"] is False
        assert pod["spec"]["terminationGracePeriodSeconds"] == 60 + int(env(pod).get("STELE_SHUTDOWN_DELAY_SECONDS", 0))
        assert container["resources"]["limits"]["memory"]
        assert container["terminationMessagePolicy"] == "FallbackToLogsOnError"
        # A preStop hook that left the Raft group would make a restart of all masters fatal.
        assert not {"command", "lifecycle"} & container.keys()
        if component in PORTS:
            stages = [STAGE_PORT] if component == "tabletserver" else []
            postgres = [POSTGRES_PORT] if component in ("gateway", "standalone") else []
            assert container["ports"] == [{"name": "http", "containerPort": PORTS[component]}, *postgres, *stages]
            assert env(pod)["STELE_LISTEN"] == f"0.0.0.0:{PORTS[component]}"
            paths = [container[probe]["httpGet"]["path"] for probe in ("startupProbe", "livenessProbe", "readinessProbe")]
            assert paths == ["/healthz", "/healthz", "/readyz"]


@every_shape
def test_the_only_hooks_are_the_credentials_and_the_test(values):
    hooks = {(m["metadata"]["name"], m["metadata"].get("annotations", {}).get("helm.sh/hook")) for m in render(values)}
    assert {(name, hook) for name, hook in hooks if hook} == {("stele-credentials", "pre-install,pre-upgrade"), ("stele-test", "test")}


@every_shape
def test_each_serving_pod_is_behind_exactly_one_scraped_service(values):
    manifests = render(values)
    services = [service for service in of_kind(manifests, "Service") if service["metadata"]["name"] != "stele-console"]
    assert all(service["metadata"]["labels"]["stele/metrics"] == "true" for service in services)
    for component, pod in pods(manifests).items():
        assert sum(selects(service["spec"]["selector"], pod) for service in services) == (component in PORTS), component
    assert find(manifests, "Service", "stele")["spec"]["ports"][0] == {"name": "http", "port": 8080, "targetPort": "http"}


@pytest.mark.parametrize("role", ["master", "tabletserver"])
def test_stateful_pods_start_in_parallel_and_resolve_while_unready(role):
    manifests = render(CLUSTER)
    spec = find(manifests, "StatefulSet", f"stele-{role}")["spec"]
    service = find(manifests, "Service", spec["serviceName"])["spec"]
    assert spec["podManagementPolicy"] == "Parallel"
    assert service["clusterIP"] == "None" and service["publishNotReadyAddresses"]
    assert env(spec["template"])["STELE_ADVERTISE"] == f"$(POD_NAME).stele-{role}.data.svc.cluster.local:{PORTS[role]}"
    assert main(spec["template"])["env"][0]["name"] == "POD_NAME"
    assert find(manifests, "PodDisruptionBudget", f"stele-{role}")["spec"]["maxUnavailable"] == 1


@pytest.mark.parametrize("replicas", [1, 3, 5])
def test_all_roles_list_the_addresses_that_the_masters_advertise(replicas):
    found = pods(render(FULL | {"master": {"replicas": replicas}, "clusterDomain": "k8s.example"}))
    advertise = env(found["master"])["STELE_ADVERTISE"]
    assert advertise.endswith(".svc.k8s.example:7700") and env(found["master"])["STELE_BOOTSTRAP"] == "true"
    expected = ",".join(advertise.replace("$(POD_NAME)", f"stele-master-{n}") for n in range(replicas))
    for role in ("master", "tabletserver", "gateway", "controller", "updater"):
        assert env(found[role])["STELE_MASTERS"] == expected


def test_scaling_tablet_servers_and_gateways_restarts_no_pod():
    assert pods(render(CLUSTER)) == pods(render(CLUSTER | {"tabletserver": {"replicas": 5}, "gateway": {"replicas": 1}}))


@pytest.mark.parametrize("values", [{}, FULL], ids=["standalone", "full"])
def test_immutable_fields_are_equal_across_chart_versions(values, tmp_path):
    def immutable(manifests):
        fields = ("selector", "serviceName", "podManagementPolicy", "volumeClaimTemplates", "clusterIP")
        return {(m["kind"], m["metadata"]["name"]): [m.get("spec", {}).get(field) for field in fields] for m in manifests}

    newer = shutil.copytree(CHART, tmp_path / "stele")
    chart = yaml.safe_load((CHART / "Chart.yaml").read_text()) | {"version": "9.0.0+build", "appVersion": "9.0.0"}
    (newer / "Chart.yaml").write_text(yaml.safe_dump(chart))
    before, after = render(values), render(values, chart=newer)
    assert before != after and immutable(before) == immutable(after)


def test_release_names_give_valid_and_distinct_object_names():
    names = []
    for release in ["prod", "stele", "a" * 52 + "x", "a" * 52 + "y", "stele" + "b" * 34, "1st", "a.b", "a-b"]:
        for manifest in render(FULL, release=release):
            kind, name = manifest["kind"], manifest["metadata"]["name"]
            assert re.fullmatch("[a-z]([-a-z0-9]*[a-z0-9])?", name) and len(name) <= (52 if kind == "StatefulSet" else 63)
            names.append((kind, name))
    assert len(set(names)) == len(names)
    assert ("StatefulSet", "prod-stele-master") in names


def test_only_the_roles_that_use_the_store_get_its_credentials():
    for component, pod in pods(render(FULL)).items():
        traces = [
            "envFrom" in main(pod),
            "GOOGLE_APPLICATION_CREDENTIALS" in env(pod),
            "gcs-key" in [volume["name"] for volume in pod["spec"]["volumes"]],
            "identity" in pod["metadata"]["labels"],
            pod["spec"]["serviceAccountName"] == "stele",
        ]
        assert traces == [component in ("master", "tabletserver")] * len(traces), component


@pytest.mark.parametrize(
    ("example", "expected"),
    [
        ("s3-irsa", {"AWS_REGION": "eu-west-1"}),
        ("gcs", {}),
        ("azure", {"AZURE_STORAGE_ACCOUNT_NAME": "myaccount"}),
        ("minio", {"AWS_ENDPOINT": "http://minio.minio.svc:9000", "AWS_ALLOW_HTTP": "true"}),
    ],
)
def test_a_store_gets_only_the_variables_that_were_asked_for(example, expected):
    variables = env(pods(render({}, "--values", CHART / "examples" / f"{example}.yaml"))["tabletserver"])
    assert {name: value for name, value in variables.items() if not name.startswith(("STELE_", "POD_"))} == expected


def test_settings_become_variables():
    values = FULL | {"gateway": {"settings": {"runs": False, "shutdown_delay_seconds": 0, "allowed_hosts": ["a"], "spill_bytes": 10**9}}}
    found = pods(render(values, "--set", "master.settings.split_bytes=1000000000000"))
    expected = {"RUNS": "false", "SHUTDOWN_DELAY_SECONDS": "0", "ALLOWED_HOSTS": "a,stele.example.com", "SPILL_BYTES": "1000000000"}
    assert {name: env(found["gateway"])[f"STELE_{name}"] for name in expected} == expected
    assert env(found["master"])["STELE_SPLIT_BYTES"] == "1000000000000"
    assert env(found["tabletserver"])["STELE_LOG_KIND"] == "disk" and "STELE_LOG" not in env(found["tabletserver"])
    assert env(found["updater"])["OTEL_TRACES_SAMPLER_ARG"] == "0.25"


def test_a_replicated_wal_gets_the_zone_of_its_node():
    replicated = {"persistence": {"enabled": True}, "settings": {"log": "replicated"}}
    found = pods(render(CLUSTER | {"tabletserver": replicated, "master": {"extraEnv": [{"name": "STELE_ZONE", "value": "a"}]}}))
    [zone] = [variable for variable in main(found["tabletserver"])["env"] if variable["name"] == "STELE_ZONE"]
    assert zone["valueFrom"]["fieldRef"]["fieldPath"] == "metadata.labels['topology.kubernetes.io/zone']"
    assert env(found["master"])["STELE_ZONE"] == "a" and "STELE_ZONE" not in env(found["gateway"])


def test_pods_can_ask_the_api_for_the_zone_of_their_node():
    objects = render(CLUSTER | {"zoneFromNode": True})
    found = pods(objects)
    assert {name for name in ("master", "tabletserver", "gateway") if found[name]["spec"]["automountServiceAccountToken"]} == {"master", "tabletserver"}
    assert env(found["tabletserver"])["STELE_ZONE"] == "kubernetes-node:$(NODE_NAME)"
    [binding] = [item for item in objects if item["kind"] == "ClusterRoleBinding"]
    assert binding["subjects"][0]["name"] == found["master"]["spec"]["serviceAccountName"]


def test_pods_avoid_each_other_on_nodes_without_a_zone():
    found = pods(render(CLUSTER | {"master": {"affinity": {"nodeAffinity": {}}}, "gateway": {"affinity": {"podAntiAffinity": {}}}}))
    for pod in (found["master"], found["tabletserver"]):
        [preferred] = pod["spec"]["affinity"]["podAntiAffinity"]["preferredDuringSchedulingIgnoredDuringExecution"]
        term = preferred["podAffinityTerm"]
        assert term["topologyKey"] == "kubernetes.io/hostname" and term["labelSelector"]["matchLabels"].items() <= pod["metadata"]["labels"].items()
    assert "nodeAffinity" in found["master"]["spec"]["affinity"] and found["gateway"]["spec"]["affinity"] == {"podAntiAffinity": {}}


def test_self_metrics_reach_the_roles_that_have_the_setting():
    def enabled(values):
        return {name for name, pod in pods(render(values)).items() if env(pod).get("STELE_SELF_METRICS") == "true"}

    on = {"monitoring": {"selfMetrics": True}}
    assert enabled(CLUSTER) == set()
    assert enabled(on) == {"standalone"}
    assert enabled(FULL | on) == {"master", "tabletserver", "gateway"}
    assert enabled(CLUSTER | on | {"master": {"settings": {"self_metrics": False}}}) == {"tabletserver", "gateway"}


def test_overrides_replace_the_defaults():
    probe = {"tcpSocket": {"port": "http"}}
    gateway = {"readinessProbe": probe, "livenessProbe": {}, "topologySpreadConstraints": [], "podDisruptionBudget": {"enabled": False}}
    gateway |= {"extraEnv": [{"name": "STELE_LOG_FORMAT", "value": "text"}], "nodeSelector": {"pool": "a"}, "replicas": 0}
    manifests = render(CLUSTER | {"gateway": gateway, "image": {"digest": "sha256:" + "0" * 64}})
    pod = pods(manifests)["gateway"]
    assert main(pod)["readinessProbe"] == probe and "livenessProbe" not in main(pod) and "startupProbe" in main(pod)
    assert pod["spec"]["topologySpreadConstraints"] == [] and pod["spec"]["nodeSelector"] == {"pool": "a"}
    assert env(pod)["STELE_LOG_FORMAT"] == "text" and main(pod)["image"] == "stele@sha256:" + "0" * 64
    assert len(of_kind(manifests, "PodDisruptionBudget")) == 2
    assert find(manifests, "Deployment", "stele-gateway")["spec"]["replicas"] == 0


def test_gateways_roll_without_losing_capacity_and_leave_their_count_to_the_autoscaler():
    spec = find(render(FULL), "Deployment", "stele-gateway")["spec"]
    assert spec["strategy"]["rollingUpdate"]["maxUnavailable"] == 0 and "replicas" not in spec
    assert env(spec["template"])["STELE_SHUTDOWN_DELAY_SECONDS"] == "5"
    assert {spread["whenUnsatisfiable"] for spread in spec["template"]["spec"]["topologySpreadConstraints"]} == {"ScheduleAnyway"}


def test_the_controller_restarts_with_a_new_template_and_takes_tables_from_the_gateways():
    manifests = render(FULL)
    before = pods(manifests)
    after = pods(render(FULL | {"controller": {"enabled": True, "updater": {"resources": {"limits": {"memory": "3Gi"}}}}}))
    assert main(after["updater"])["resources"]["limits"] == {"memory": "3Gi"}
    assert before["controller"]["metadata"]["annotations"] != after["controller"]["metadata"]["annotations"]
    assert find(manifests, "Deployment", "stele-controller")["spec"]["strategy"] == {"type": "Recreate"}
    assert "pod.yaml" in find(manifests, "ConfigMap", env(before["controller"])["STELE_OWNER"])["data"]
    assert env(before["gateway"])["STELE_POD_RUNNERS"] == "true"
    assert env(pods(render(CLUSTER))["gateway"])["STELE_POD_RUNNERS"] == "false"


def test_the_restore_runs_as_the_first_master_while_all_masters_are_stopped():
    manifests = render(RESTORE)
    restore, master = pods(manifests)["restore"], pods(manifests)["master"]
    assert find(manifests, "StatefulSet", "stele-master")["spec"]["replicas"] == 0
    assert {"name": "data", "persistentVolumeClaim": {"claimName": "data-stele-master-0"}} in restore["spec"]["volumes"]
    assert env(restore)["STELE_ADVERTISE"] == env(master)["STELE_MASTERS"].split(",")[0]
    assert env(restore)["STELE_DATA_DIR"] == env(master)["STELE_DATA_DIR"]


def test_the_standalone_restore_writes_the_masters_folder_while_the_pod_is_stopped():
    manifests = render(STANDALONE_RESTORE)
    restore, standalone = pods(manifests)["restore"], pods(manifests)["standalone"]
    assert find(manifests, "StatefulSet", "stele")["spec"]["replicas"] == 0
    assert {"name": "data", "persistentVolumeClaim": {"claimName": "data-stele-0"}} in restore["spec"]["volumes"]
    assert env(restore)["STELE_DATA_DIR"] == env(standalone)["STELE_DATA_DIR"] + "/master"


def test_sync_gets_its_policy_and_credentials_as_files():
    manifests = render({"sync": SYNC | {"existingSecret": "git", "policy": {"max_bytes": 10**10}}})
    pod = pods(manifests)["sync"]
    assert find(manifests, "ConfigMap", "stele-sync")["data"] == {"policy.yaml": '{"max_bytes":10000000000}'}
    assert {"name": "git", "mountPath": env(pod)["HOME"], "readOnly": True} in main(pod)["volumeMounts"]
    assert env(pod)["STELE_URL"] == "http://stele.data.svc.cluster.local:8080"


def test_a_network_policy_without_clients_admits_only_the_release():
    policy = find(render({"networkPolicy": {"enabled": True, "clients": []}}), "NetworkPolicy", "stele")["spec"]
    assert policy["ingress"] == [{"from": [{"podSelector": policy["podSelector"]}]}]
    assert all(selects(policy["podSelector"]["matchLabels"], pod) for pod in pods(render(FULL)).values())


@pytest.mark.parametrize(("values", "role"), [({}, "standalone"), (CLUSTER, "gateway")])
def test_the_postgres_port_is_on_by_default_and_only_where_clients_connect(values, role):
    manifests = render(values | {"service": {"type": "NodePort"}, "postgres": {"port": 6543, "nodePort": 30432}})
    assert {name: env(pod)["STELE_PG_LISTEN"] for name, pod in pods(manifests).items() if "STELE_PG_LISTEN" in env(pod)} == {
        role: "0.0.0.0:5432"
    }
    assert find(manifests, "Service", "stele")["spec"]["ports"][1] == {
        "name": "postgres",
        "port": 6543,
        "targetPort": "postgres",
        "nodePort": 30432,
    }


# `helm upgrade --reuse-values` of an older release has no such section.
@pytest.mark.parametrize("postgres", [{"enabled": False}, None])
def test_a_disabled_postgres_port_is_nowhere(postgres):
    manifests = render({"postgres": postgres, "networkPolicy": {"enabled": True}})
    assert env(pods(manifests)["standalone"])["STELE_PG_LISTEN"] == "off"
    assert "5432" not in json.dumps(manifests)


@pytest.mark.parametrize("bad", ["postgres.port=8080", "postgres.port=0", "postgres.nodePort=30432"])
def test_a_bad_postgres_value_fails_with_its_name(bad):
    done = template({}, "--set", bad)
    assert done.returncode != 0 and bad.split("=")[0] in done.stderr.replace("/", "."), done.stderr


def test_a_stage_worker_has_a_fixed_port_and_a_spill_volume():
    manifests = render(CLUSTER | {"listenAddress": "[::]", "tabletserver": {"spill": {"sizeLimit": "8Gi"}}})
    pod = pods(manifests)["tabletserver"]
    assert env(pod)["STELE_STAGE_LISTEN"] == "[::]:7711" and env(pod)["STELE_SPILL_BYTES"] == str(6 << 30)
    assert {"name": "spill", "mountPath": env(pod)["STELE_SPILL_DIR"]} in main(pod)["volumeMounts"]
    assert {"name": "spill", "emptyDir": {"sizeLimit": "8Gi"}} in pod["spec"]["volumes"]
    assert {"name": "stages", "port": 7711, "targetPort": "stages"} in find(manifests, "Service", "stele-tabletserver")["spec"]["ports"]


def test_a_stage_worker_that_is_off_has_no_port():
    manifests = render(CLUSTER | {"tabletserver": {"settings": {"stage_worker": False}}})
    pod = pods(manifests)["tabletserver"]
    assert env(pod)["STELE_STAGE_WORKER"] == "false" and "STELE_STAGE_LISTEN" not in env(pod) and STAGE_PORT not in main(pod)["ports"]
    assert len(find(manifests, "Service", "stele-tabletserver")["spec"]["ports"]) == 1


def test_a_network_policy_admits_only_the_release_to_stage_workers():
    peers = [{"namespaceSelector": {}}]
    manifests = render(FULL | {"networkPolicy": {"enabled": True, "clients": peers, "console": peers, "monitoring": peers}})
    own, *others = find(manifests, "NetworkPolicy", "stele")["spec"]["ingress"]
    release = own["from"][0]["podSelector"]["matchLabels"]
    assert "ports" not in own and all(selects(release, pods(manifests)[role]) for role in ("gateway", "updater", "tabletserver"))
    assert [port["port"] for rule in others for port in rule["ports"]] == [8080, 5432, 7700, "http"]


def test_the_console_service_reaches_unready_masters_and_is_not_scraped():
    manifests = render(FULL)
    service = find(manifests, "Service", "stele-console")
    spec = service["spec"]
    assert spec["type"] == "ClusterIP" and spec["publishNotReadyAddresses"]
    assert spec["ports"] == [{"name": "http", "port": 7700, "targetPort": "http"}]
    assert [component for component, pod in pods(manifests).items() if selects(spec["selector"], pod)] == ["master"]
    assert "stele/metrics" not in service["metadata"]["labels"]
    assert "STELE_ALLOWED_HOSTS" not in env(pods(manifests)["master"])


@pytest.mark.parametrize("values", [{}, CLUSTER | {"console": {"enabled": False}}], ids=["standalone", "disabled"])
def test_the_console_service_needs_a_cluster_and_can_be_disabled(values):
    assert "stele-console" not in [manifest["metadata"]["name"] for manifest in render(values)]


def test_each_ingress_leads_to_its_own_service_and_allows_its_hosts_there():
    manifests = render(CONSOLE, "--set", "master.settings.allowed_hosts={a}")
    for name, hosts in [("stele", FULL["ingress"]["hosts"]), ("stele-console", ["console.example.com"])]:
        rules = find(manifests, "Ingress", name)["spec"]["rules"]
        assert [rule["host"] for rule in rules] == hosts
        assert all(rule["http"]["paths"][0]["backend"]["service"] == {"name": name, "port": {"name": "http"}} for rule in rules)
    assert find(manifests, "Ingress", "stele-console")["spec"]["ingressClassName"] == "internal"
    assert find(manifests, "Service", "stele-console")["spec"]["ports"][0]["port"] == 80
    allowed = {component: env(pods(manifests)[component]).get("STELE_ALLOWED_HOSTS") for component in ("master", "gateway", "tabletserver")}
    assert allowed == {"master": "a,console.example.com", "gateway": "stele.example.com", "tabletserver": None}


def test_a_network_policy_admits_console_peers_to_the_masters_and_masters_to_tablet_servers():
    peers = [{"namespaceSelector": {"matchLabels": {"team": "operations"}}}]
    manifests = render(CONSOLE | {"networkPolicy": {"enabled": True, "clients": [], "console": peers}})
    own, console = find(manifests, "NetworkPolicy", "stele")["spec"]["ingress"]
    assert console == {"ports": [{"port": PORTS["master"]}], "from": peers}
    assert "ports" not in own and selects(own["from"][0]["podSelector"]["matchLabels"], pods(manifests)["master"])


@pytest.mark.parametrize(
    ("base", "bad", "named"),
    [
        ({}, "mode=clustered", "mode"),
        ({}, "tls.cluster.mode=require", "tls.cluster"),
        ({}, "tls.server.existingSecret=mine", "tls.server.enabled"),
        ({}, "auth.oidc.clientId=stele", "auth.oidc.issuer"),
        ({"auth": {"oidc": OIDC}}, "auth.oidc.clientId=", "auth.oidc.existingSecret"),
        ({"auth": {"oidc": OIDC}}, "auth.oidc.userClaim=sub", "auth.oidc.serviceClaim"),
        ({}, "auth.oidc.issuer=https://login.example.com", "auth.oidc.clientId"),
        (CLUSTER, "tls.cluster.mode=prefer", "auth.enabled"),
        (CLUSTER, "tls.cluster.existingSecret=mine,tls.cluster.issuerRef.name=ca", "tls.cluster.issuerRef"),
        (CLUSTER, "store.url=az://c,store.azureAccount=a,store.kmsKey=k", "store.kmsKey"),
        ({}, "replicas=3", "replicas"),
        ({}, "master.replicas=3", "master.replicas"),
        ({}, "gateway.settings.runs=false", "gateway.settings"),
        ({}, "controller.enabled=true", "controller.enabled"),
        ({}, "mode=cluster", "store.url"),
        ({}, "store.url=/mnt/bucket", "store.url"),
        ({}, "store.existingSecret=keys", "store.existingSecret"),
        ({}, "store.url=s3://b,standalone.persistence.enabled=false", "standalone.persistence.enabled"),
        ({}, "standalone.resources.limits.memory=256Mi", "standalone.resources.requests.memory"),
        ({}, "standalone.persistence.size=10GB", "standalone.persistence.size"),
        ({}, "serviceAccount.create=false,serviceAccount.annotations.a=b", "serviceAccount.annotations"),
        ({}, "standalone.restore=true", "store.url"),
        ({}, "ingress.enabled=true", "ingress.hosts"),
        ({}, "service.nodePort=30080", "service.nodePort"),
        ({}, "service.loadBalancerSourceRanges={10.0.0.0/8}", "service.loadBalancerSourceRanges"),
        ({}, "networkPolicy.enabled=true,monitoring.podAnnotations=true", "networkPolicy.monitoring"),
        ({}, "tracing.sampleRatio=2", "tracing.sampleRatio"),
        ({}, "sync.enabled=true", "sync.git"),
        ({"sync": SYNC}, "sync.git=https://user:token@git.example.com/a", "sync.git"),
        ({"sync": SYNC}, "sync.git=ssh://git@git.example.com/a", "sync.existingSecret"),
        ({"sync": SYNC}, "sync.policy.apply=some", "sync.policy.apply"),
        (CLUSTER, "standalone.persistence.size=1Gi", "standalone.persistence"),
        (CLUSTER, "store.endpoint=http://minio:9000", "store.allowHttp"),
        (CLUSTER, "store.gcsKey.secret=key", "store.gcsKey.secret"),
        (CLUSTER, "store.url=az://container", "store.azureAccount"),
        (CLUSTER, "master.replicas=2", "master.replicas"),
        (CLUSTER, "master.persistence.enabled=false", "master.persistence.enabled"),
        (CLUSTER, "master.podDisruptionBudget.maxUnavailable=2", "master.podDisruptionBudget.maxUnavailable"),
        (CLUSTER, "master.settings.split_byte=1", "split_byte"),
        (CLUSTER, r"master.podLabels.app\.kubernetes\.io/name=x", "master.podLabels"),
        (CLUSTER, "tabletserver.settings.cache_bytes=1Gi", "tabletserver.settings.cache_bytes"),
        (CLUSTER, "tabletserver.drainedTo=2", "tabletserver.drainedTo"),
        (CLUSTER, "tabletserver.settings.log=disk", "tabletserver.persistence.enabled"),
        (CLUSTER, "tabletserver.settings.log=replicated", "tabletserver.persistence.enabled"),
        (CLUSTER, "tabletserver.settings.log=replicated,tabletserver.persistence.enabled=true,tabletserver.replicas=2", "at least 3"),
        (CLUSTER, "tabletserver.persistence.storageClass=ssd", "tabletserver.persistence.storageClass"),
        (CLUSTER, "tabletserver.persistence.size=0.5Gi", "tabletserver.settings.disk_cache_bytes"),
        (CLUSTER, "tabletserver.settings.stage_memory_bytes=1000", "tabletserver.settings.stage_memory_bytes"),
        (CLUSTER, "tabletserver.settings.stage_memory_bytes=2147483648", "tabletserver.resources.limits.memory"),
        (CLUSTER, "tabletserver.settings.stage_memory_bytes=300000000,tabletserver.settings.stage_worker=false", "stage_worker"),
        (CLUSTER, "tabletserver.settings.spill_bytes=100000000000", "tabletserver.spill.sizeLimit"),
        (CLUSTER, "gateway.settings.spill_bytes=100000000000", "gateway.spill.sizeLimit"),
        (CLUSTER, "gateway.terminationGracePeriodSeconds=5", "gateway.terminationGracePeriodSeconds"),
        ({}, "console.ingress.enabled=true", "console.ingress.enabled"),
        ({}, "networkPolicy.console[0].podSelector.matchLabels.a=b", "networkPolicy.console"),
        (CLUSTER, "console.service.type=LoadBalancer", "console.service"),
        (CLUSTER, "console.ingress.enabled=true", "console.ingress.hosts"),
        (CONSOLE, "console.enabled=false", "console.enabled"),
        (CONSOLE, "console.ingress.hosts={stele.example.com}", "console.ingress.hosts"),
        (CONSOLE, "networkPolicy.enabled=true", "networkPolicy.console"),
        (FULL, "gateway.replicas=3", "gateway.replicas"),
        (FULL, "gateway.autoscaling.minReplicas=9", "gateway.autoscaling.minReplicas"),
    ],
    ids=lambda value: value if isinstance(value, str) else "",
)
def test_a_bad_value_fails_with_its_name(base, bad, named):
    done = template(base, "--set", bad)
    # Some versions of Helm name a value as a JSON pointer.
    assert done.returncode != 0 and named in done.stderr.replace("/", "."), done.stderr
    assert "error calling" not in done.stderr and "nil pointer" not in done.stderr


def schema_settings(role):
    return set(json.loads((CHART / "values.schema.json").read_text())["properties"][role]["properties"]["settings"]["properties"])


@pytest.mark.parametrize(
    ("role", "heading", "set_by_chart"),
    [
        ("master", "Master", {"listen", "advertise", "masters", "bootstrap", "data_dir", "store", "zone"}),
        ("tabletserver", "Tablet server", {"listen", "advertise", "masters", "data_dir", "store", "stage_listen", "spill_dir", "zone"}),
        (
            "gateway",
            "Gateway",
            {"listen", "masters", "name", "spill_dir", "pod_runners", "pg_listen", "connector_secrets_dir", "export_locations"},
        ),
    ],
)
def test_the_schema_has_every_setting_of_a_role(role, heading, set_by_chart):
    section = (ROOT / "docs" / "reference" / "settings.md").read_text().split(f"\n## {heading}\n")[1].split("\n## ")[0]
    settings = set(re.findall(r"(?m)^\| `(\w+)` \|", section))
    set_by_chart = set_by_chart | {name for name in settings if re.match(r"auth$|backup_|oidc_|tls_|cluster_|\w+_token_file$", name)}
    assert schema_settings(role) == settings - set_by_chart
    assert {f"STELE_{name.upper()}" for name in set_by_chart} <= env(pods(render(SECURE))[role]).keys()


def test_the_standalone_settings_are_options_of_stele_up():
    reference = (ROOT / "docs" / "reference" / "cli.md").read_text()
    section = re.split(r"(?m)^#+ ", re.split(r"(?m)^#+ `?stele up`?$", reference)[1])[0]
    variables = {"STELE_LOG_KIND" if name == "log" else f"STELE_{name.upper()}" for name in schema_settings("standalone")}
    # The section names the settings of the roles only by their flags.
    of_roles = re.findall(r"`(--[\w-]+)`, `(STELE_\w+)`", (ROOT / "docs" / "reference" / "settings.md").read_text())
    assert variables <= set(re.findall(r"STELE_\w+", section)) | {variable for flag, variable in of_roles if f"`{flag}`" in section}
