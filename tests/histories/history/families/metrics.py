"""Samples through remote write, OTLP and line protocol, and their deletion."""

from dataclasses import replace

from support.histograms import Histogram, read_mixed, write_mixed
from support.metrics import Metrics

from ..family import Family
from ..world import World

family = Family("metrics")

TABLE = "fleet.live"
FIRST_SECOND = 1_767_225_600
JSON = (("content-type", "application/json"),)


class Samples(dict[int, float | Histogram]):
    """The values of the one series, by their time in milliseconds."""


@family.declaration
def declare(world: World) -> None:
    world.model.files["sources/live.yaml"] = {"name": TABLE, "metrics": {}}


@family.step(
    2, protocol=["remote_write", "line", "otlp"], minute=range(10), value=range(1, 100)
)
def write(world: World, protocol: str, minute: int, value: int) -> None:
    second, client = FIRST_SECOND + 60 * minute, Metrics.of(world.gateway, TABLE)
    if protocol == "remote_write":
        client.write([({"__name__": "cpu_load"}, [(second * 1000, value)])])
    elif protocol == "otlp":
        metric = {
            "name": "cpu.load",
            "gauge": {"dataPoints": [{"timeUnixNano": second * 10**9, "asInt": value}]},
        }
        request = {"resourceMetrics": [{"scopeMetrics": [{"metrics": [metric]}]}]}
        world.retried(
            lambda: replace(world.rest(), headers=JSON).post(
                f"{client.prefix}/api/v1/otlp/v1/metrics", request
            )
        )
    else:
        world.retried(
            lambda: world.rest().text(
                "POST",
                f"{client.prefix}/write?precision=s",
                f"cpu load={value} {second}",
            )
        )
    world.state(Samples)[second * 1000] = value


@family.step(1, minute=range(10), count=range(1, 100))
def write_histogram(world: World, minute: int, count: int) -> None:
    sample = {(FIRST_SECOND + 60 * minute) * 1000: Histogram({minute: count})}
    write_mixed(Metrics.of(world.gateway, TABLE), {"__name__": "cpu_load"}, sample)
    world.state(Samples).update(sample)


@family.step(1, minute=range(10), minutes=range(4))
def delete_series(world: World, minute: int, minutes: int) -> None:
    start, end = FIRST_SECOND + 60 * minute, FIRST_SECOND + 60 * (minute + minutes)
    route = f"/timeseries/{TABLE}/api/v1/admin/tsdb/delete_series?match[]=cpu_load&start={start}&end={end}"
    world.retried(lambda: world.rest().text("POST", route))
    for second in range(start, end + 1, 60):
        world.state(Samples).pop(second * 1000, None)


@family.invariant
def samples_equal_the_model(world: World) -> None:
    expected = [
        None if isinstance(value, Histogram) else value
        for _, value in sorted(world.state(Samples).items())
    ]
    found = [row.get("value") for row in world.read(TABLE)]
    assert found == expected, f"{TABLE} has the values {found}, not {expected}"
    if None in expected:
        samples = read_mixed(Metrics.of(world.gateway, TABLE), "cpu_load")
        assert samples == world.state(Samples), (
            f"{TABLE} has the samples {samples}, not {world.state(Samples)}"
        )
