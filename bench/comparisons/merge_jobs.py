"""Derived tables over events that outgrow the memory of a 2 GiB container: in `stele up`, and on three tablet servers."""

from collections.abc import Callable, Iterator
from dataclasses import dataclass, replace
from pathlib import Path

from harness import processes
from harness.rest import wait_for
from maintenance.deployment import Build, Cost, Deployment, process_seconds
from tpch import report
from tpch.dataset import literal

from . import server, weeks
from .run import Run
from .server import GIB
from .weeks import TABLE, Events

SERVERS = 3
MEMORY_VARIABLE = "STELE_MEMORY_LIMIT_BYTES"
SPEC = weeks.SPEC | {"columns": {"kind": "string", "cents": "int64"}}
IN_TIME = 'partition by user_id order by "at"'
QUERIES = {
    "running_total": f"select user_id, event_id, (sum(cents) over ({IN_TIME}))::bigint as total from {TABLE}",
    "latest_per_user": f"""select user_id, event_id, kind from
        (select user_id, event_id, kind, row_number() over ({IN_TIME} desc) as n from {TABLE}) as ranked where n = 1""",
    "sessions": f"""with gaps as (select user_id, "at", event_id, cents,
            case when "at" <= lag("at") over ({IN_TIME}) + interval '6 hours' then 0 else 1 end as is_first from {TABLE}),
        numbered as (select user_id, event_id, cents, (sum(is_first) over ({IN_TIME}))::bigint as visit from gaps)
        select user_id, visit, min(event_id) as first_event, count(*) as events, sum(cents)::bigint as cents from numbered group by 1, 2""",
    "distinct_count": f"""select cast("at" as date) as event_day, count(distinct user_id) as users, count(distinct event_id) as events
        from {TABLE} group by 1""",
    "self_join": f"""select seen.user_id, count(*) as pairs, sum(bought.cents)::bigint as cents from {TABLE} seen join {TABLE} bought
        on bought.user_id = seen.user_id and bought."at" > seen."at" and bought."at" <= seen."at" + interval '1 day'
        where seen.kind = 'view' and bought.kind = 'purchase' group by 1""",
}


@dataclass
class Built:
    """The first build of one table, with its state, its indexes and the compactions that follow."""

    cost: Cost
    gateway_seconds: float

    @property
    def executions(self) -> list[str]:
        return list(dict.fromkeys(str(run["execution"]) for run in self.cost.runs))

    @property
    def seconds(self) -> float:
        return self.cost.total("duration_ms") / 1000


class ClusterDeployment(Deployment):
    def __init__(self, build: Build, cluster: processes.Cluster, folder: Path) -> None:
        super().__init__(build, cluster.gateway, folder)
        self.roles = [*cluster.masters, *cluster.servers, cluster.gateway]

    def cpu_seconds(self) -> float:
        return sum(process_seconds(role.pid) for role in self.roles)


def build_tables(run: Run, deployment: Deployment, events: Events) -> Iterator[tuple[str, Built]]:
    """Loads the events as the README does, and builds one table after the other. A failed or wrong table ends the measurement."""
    with deployment.duckdb:
        deployment.duckdb.execute(f"set memory_limit = '4GB'; create schema raw; create view {TABLE} as from {literal(events.file)}")
        deployment.rest.post("/v1/tables", SPEC)
        deployment.sources.append(TABLE)
        deployment.command("ingest", TABLE, events.file)
        for name in run.tables or QUERIES:
            deployment.wait_until_idle()
            before = process_seconds(deployment.server.pid)
            try:
                cost = deployment.deploy({f"app.{name}": QUERIES[name]})
                built = Built(cost, process_seconds(deployment.server.pid) - before)
                deployment.check(f"app.{name}")
            except (AssertionError, SystemExit) as error:
                run.fail(f"{name} of {events.rows} events: {error}")
                return
            yield name, built


def in_one_process(run: Run, events: Events) -> dict[str, Built]:
    limited = replace(run, launcher=[*run.launcher, "env", f"{MEMORY_VARIABLE}={2 * GIB}"], reuse=None)
    with run.scratch() as folder, server.up(limited, f"runs over {events.rows} events") as stele:
        return dict(build_tables(run, Deployment(Build(run.binary), stele.process, folder), events))


def on_three_servers(run: Run, events: Events) -> dict[str, Built]:
    limit = {MEMORY_VARIABLE: str(2 * GIB)}
    with (
        run.scratch() as folder,
        processes.cluster(run.binary, folder, SERVERS, master_count=1, workers=None, automatic=True, variables=limit) as cluster,
    ):
        wait_for(f"{SERVERS} stage workers", lambda: cluster.rest.metric("stele_stage_workers") == SERVERS)
        tables = dict(build_tables(run, ClusterDeployment(Build(run.binary), cluster, folder), events))
        for listed in cluster.rest.get("/v1/admin/servers")["servers"]:
            if failure := listed["stage_worker"].get("last_failure"):
                run.fail(f"a stage worker was restarted at {events.rows} events: {failure}")
    for name, built in tables.items():
        if not built.executions or not all(execution.startswith("distributed") for execution in built.executions):
            run.fail(f"{name} of {events.rows} events was not distributed: {built.executions}")
        share = 100 * built.gateway_seconds / built.cost.cpu_seconds
        run.at_most(f"{name} of {events.rows} events: CPU of the gateway and its workers, %", share, 10)
    return tables


def measure(run: Run, place: str, build: Callable[[Run, Events], dict[str, Built]]) -> None:
    small, large = (max(int(rows * run.scale), 10_000) for rows in weeks.SIZES_AT_SCALE_1)
    sizes = {rows: build(run, Events(run, rows)) for rows in (small, large)}
    lines = [
        [name, rows, built.cost.total("rows_out"), f"{built.seconds:.1f}", f"{built.cost.cpu_seconds:.1f}", "; ".join(built.executions)]
        for rows, tables in sizes.items()
        for name, built in tables.items()
    ]
    report.table(f"First builds {place}", ["Table", "Events", "Rows", "Seconds", "CPU seconds", "Execution"], lines)
    for name, built in sizes[large].items():
        if name in sizes[small]:
            growth = built.cost.cpu_seconds / sizes[small][name].cost.cpu_seconds
            run.at_most(f"{name} {place}: CPU at {large} events ÷ at {small}", growth, 13)


def runs(run: Run) -> None:
    measure(run, "in one process", in_one_process)


def cluster_runs(run: Run) -> None:
    measure(run, "on three tablet servers", on_three_servers)
