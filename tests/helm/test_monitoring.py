"""Tests of the alert rules, the dashboard and their templates. They need `helm` and `promtool` on PATH."""

import json
import re
import shutil
import subprocess
from pathlib import Path

import pytest
import yaml

ROOT = Path(__file__).resolve().parents[2]
CHART = ROOT / "helm/stele"
ALERTS = CHART / "files/alerts.yaml"
DASHBOARD = CHART / "files/dashboard.json"
UNIT_TESTS = sorted((ROOT / "tests/helm/alerts").glob("*.yaml"))
METRIC = r"\b(?:(?:stele|process)_\w+|up(?=\{))"
ENABLED = {"serviceMonitor": {"enabled": True}, "prometheusRule": {"enabled": True}, "dashboard": {"enabled": True}}


def run(tool, *args, stdin=None):
    assert shutil.which(tool), f"{tool} is not on PATH"
    done = subprocess.run([tool, *map(str, args)], input=stdin, capture_output=True, text=True, timeout=120, check=False)
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


def render(monitoring, release="stele", namespace="a", **values):
    stdin = json.dumps({"monitoring": monitoring, **values})
    text = run("helm", "template", release, CHART, "--namespace", namespace, "--values", "-", stdin=stdin)
    return [manifest for manifest in yaml.safe_load_all(text) if manifest]


def one(manifests, kind):
    (found,) = [manifest for manifest in manifests if manifest["kind"] == kind]
    return found


def dashboard_maps(manifests):
    return [m for m in manifests if m["kind"] == "ConfigMap" and "stele.json" in m.get("data", {})]


def rules(spec=None):
    spec = spec or yaml.safe_load(ALERTS.read_text())
    return [rule for group in spec["groups"] for rule in group["rules"]]


def queries():
    panels = json.loads(DASHBOARD.read_text())["panels"]
    return [target["expr"] for panel in panels for target in panel.get("targets", [])]


def selectors(expr):
    """The matchers of each metric in an expression. A metric without matchers gives an empty string."""
    found = re.findall(METRIC + r"(?:\{([^}]*)\})?", expr)
    assert found, expr
    return found


def test_the_rule_file_is_valid():
    run("promtool", "check", "rules", ALERTS)


@pytest.mark.parametrize("path", UNIT_TESTS, ids=lambda path: path.stem)
def test_alerts_fire_as_expected(path):
    run("promtool", "test", "rules", path)


def test_every_alert_fires_in_a_unit_test():
    tested = {name for path in UNIT_TESTS for name in re.findall(r'alertname="(\w+)"', path.read_text())}
    assert tested == {rule["alert"] for rule in rules()}


def test_every_alert_has_a_severity_a_summary_and_a_runbook_entry():
    headings = re.findall(r"^### (Stele\w+)$", (ROOT / "docs/guides/runbook.md").read_text(), re.MULTILINE)
    assert headings == [rule["alert"] for rule in rules()]
    for rule in rules():
        assert rule["labels"]["severity"] in ("warning", "critical")
        assert rule["annotations"]["summary"]
        assert rule["annotations"]["runbook_url"] == f"docs/guides/runbook.md#{rule['alert'].lower()}"


def test_every_metric_in_use_is_in_the_reference():
    documented = set(re.findall(METRIC, (ROOT / "docs/reference/metrics.md").read_text()))
    guides = [(ROOT / f"docs/guides/{name}.md").read_text() for name in ("monitoring", "runbook", "sizing")]
    texts = [rule["expr"] for rule in rules()] + queries() + guides
    used = {re.sub(r"_(bucket|sum|count)$", "", name) for text in texts for name in re.findall(METRIC, text)}
    assert used - documented - {"up"} == set()


def test_dashboard_queries_are_valid_and_select_one_cluster(tmp_path):
    records = []
    for number, query in enumerate(queries()):
        assert set(re.findall(r"\$\w+", query)) <= {"$namespace", "$job", "$__rate_interval"}, query
        assert all('namespace="$namespace", job="$job"' in matchers for matchers in selectors(query)), query
        records.append({"record": f"query_{number}", "expr": query.replace("$__rate_interval", "1m")})
    path = tmp_path / "queries.yaml"
    path.write_text(yaml.safe_dump({"groups": [{"name": "dashboard", "rules": records}]}))
    run("promtool", "check", "rules", path)


def test_dashboard_panels_have_unique_ids_and_do_not_overlap():
    panels = json.loads(DASHBOARD.read_text())["panels"]
    assert len({panel["id"] for panel in panels}) == len(panels)
    boxes = [panel["gridPos"] for panel in panels]
    cells = [(b["x"] + x, b["y"] + y) for b in boxes for x in range(b["w"]) for y in range(b["h"])]
    assert len(set(cells)) == len(cells)


def test_monitoring_objects_are_off_by_default():
    manifests = render({})
    assert not {manifest["kind"] for manifest in manifests} & {"ServiceMonitor", "PrometheusRule"}
    assert not dashboard_maps(manifests)


def test_the_prometheus_rule_selects_only_its_release(tmp_path):
    spec = one(render(ENABLED, fullnameOverride="events"), "PrometheusRule")["spec"]
    assert [rule["annotations"] for rule in rules(spec)] == [rule["annotations"] for rule in rules()]
    for rule in rules(spec):
        assert all('namespace="a", job="events"' in matchers for matchers in selectors(rule["expr"])), rule["expr"]
    path = tmp_path / "rules.yaml"
    path.write_text(yaml.safe_dump(spec))
    run("promtool", "check", "rules", path)


def test_two_releases_alert_once(tmp_path):
    for namespace in "ab":
        spec = one(render(ENABLED, namespace=namespace), "PrometheusRule")["spec"]
        for rule in rules(spec):
            # Without this label, duplicate alerts would merge into one series.
            rule["labels"]["source"] = namespace
        for group in spec["groups"]:
            group["name"] += namespace
        (tmp_path / f"{namespace}.yaml").write_text(yaml.safe_dump(spec))
    for path in UNIT_TESTS:
        tests = [{**test, "alert_rule_test": []} for test in yaml.safe_load(path.read_text())["tests"]]
        (tmp_path / path.name).write_text(yaml.safe_dump({"rule_files": ["a.yaml", "b.yaml"], "tests": tests}))
        run("promtool", "test", "rules", tmp_path / path.name)


def test_alerts_link_to_the_configured_runbook():
    url = "https://example.com/runbook"
    spec = one(render({"prometheusRule": {"enabled": True, "runbookUrl": url}}), "PrometheusRule")["spec"]
    assert [rule["annotations"]["runbook_url"] for rule in rules(spec)] == [f"{url}#{rule['alert'].lower()}" for rule in rules()]


def test_the_service_monitor_selects_its_release_and_sets_the_job():
    manifests = render({"serviceMonitor": {"enabled": True, "interval": "15s"}}, release="prod")
    spec = one(manifests, "ServiceMonitor")["spec"]
    wanted = spec["selector"]["matchLabels"].items()

    def selected(candidates):
        return [m for m in candidates if m["kind"] == "Service" and wanted <= m["metadata"]["labels"].items()]

    (service,) = selected(manifests)
    assert "http" in [port["name"] for port in service["spec"]["ports"]]
    assert not selected(render({}, release="other"))
    assert spec["namespaceSelector"] == {"matchNames": ["a"]}
    (endpoint,) = spec["endpoints"]
    assert (endpoint["port"], endpoint["interval"]) == ("http", "15s")
    relabelings = {relabeling["targetLabel"]: relabeling for relabeling in endpoint["relabelings"]}
    assert relabelings["job"]["replacement"] == "prod-stele"
    assert relabelings["component"]["sourceLabels"] == ["__meta_kubernetes_pod_label_app_kubernetes_io_component"]


def test_extra_labels_are_added_to_the_chart_labels():
    manifests = render({name: {"enabled": True, "labels": {"release": "prometheus"}} for name in ENABLED})
    for manifest in [one(manifests, "ServiceMonitor"), one(manifests, "PrometheusRule"), *dashboard_maps(manifests)]:
        assert {"release": "prometheus", "app.kubernetes.io/instance": "stele"}.items() <= manifest["metadata"]["labels"].items()


def test_the_config_map_holds_the_dashboard_unchanged():
    (config_map,) = dashboard_maps(render(ENABLED))
    assert config_map["metadata"]["namespace"] == "a"
    assert config_map["data"]["stele.json"].strip() == DASHBOARD.read_text().strip()


def test_releases_of_one_name_can_share_the_dashboard_namespace():
    values = {"dashboard": {"enabled": True, "namespace": "grafana"}}
    first, second = (dashboard_maps(render(values, namespace=namespace))[0]["metadata"] for namespace in "ab")
    assert first["namespace"] == second["namespace"] == "grafana"
    assert first["name"] != second["name"]
