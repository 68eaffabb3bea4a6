"""History that goes straight into roll-ups of two resolutions, and its deletion."""

from support.histograms import Histogram, read_mixed, write_mixed
from support.metrics import Metrics

from ..family import Family
from ..world import World

family = Family("rollups")

TABLE = "fleet.archive"
RESOLUTIONS = ("5m", "hourly")
HOUR = 3600
FIRST_SECOND = 1_735_689_600
# They span two months, and so two SSTables.
HOURS = (0, 1, 2, 1000)
LABELS = {"__name__": "load"}


class Archive(dict[int, float | Histogram]):
    """The samples by their time in milliseconds. Each is alone in its hour, so its roll-up keeps all of it."""


@family.declaration
def declare(world: World) -> None:
    retention = {"raw": "2s"} | dict.fromkeys(RESOLUTIONS, "forever")
    world.model.files["sources/archive.yaml"] = {"name": TABLE, "metrics": {"retention": retention}}


@family.setup
def load(world: World) -> None:
    write(world, max(HOURS), 1)


@family.step(1, hour=HOURS, value=range(1, 100))
def write(world: World, hour: int, value: int) -> None:
    sample: dict[int, float | Histogram] = {(FIRST_SECOND + hour * HOUR) * 1000: Histogram({1: value}) if hour % 2 else value}
    write_mixed(Metrics.of(world.gateway, TABLE), LABELS, sample)
    world.state(Archive).update(sample)


@family.step(0.5, hour=HOURS)
def delete_series(world: World, hour: int) -> None:
    start = FIRST_SECOND + hour * HOUR
    route = f"/timeseries/{TABLE}/api/v1/admin/tsdb/delete_series?match[]=load&start={start}&end={start + HOUR - 1}"
    world.retried(lambda: world.rest().text("POST", route))
    world.state(Archive).pop(start * 1000, None)


@family.step(0.5, resolution=RESOLUTIONS, command=["admin flush", "admin compact", "derived verify"])
def maintain(world: World, resolution: str, command: str) -> None:
    world.cli(*command.split(), f"{TABLE}_{resolution}")


@family.invariant
def rollups_equal_the_model(world: World) -> None:
    def check() -> None:
        found, expected = read_mixed(Metrics.of(world.gateway, TABLE), "load"), world.state(Archive)
        assert found == expected, f"{TABLE} has the samples {found}, not {expected}"
        sums = [row["sum"] for row in world.read(f"{TABLE}_hourly")]
        assert sums == [value for _, value in sorted(expected.items()) if not isinstance(value, Histogram)], f"the hourly sums are {sums}"

    world.eventually(check)
