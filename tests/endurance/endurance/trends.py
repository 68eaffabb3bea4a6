"""Decides whether a measure levels off, by comparing the medians of the middle and the last third of a run."""

from collections.abc import Sequence
from dataclasses import dataclass
from statistics import median

# The growth that each unit may show: a factor, and an amount for small values.
TOLERANCES = {"memory MiB": (1.1, 8), "open files": (1.1, 8), "disk MiB": (1.1, 2), "objects": (1.1, 50), "latency ms": (1.5, 5)}
# These describe the machine, not the cluster. They are printed to explain a change of latency.
UNJUDGED = ("probe ms", "load / core")
MIN_SAMPLES = 3


@dataclass(frozen=True)
class Trend:
    subject: str
    unit: str
    # The median of each third. The first third is the warm-up.
    medians: Sequence[float]

    @staticmethod
    def of(subject: str, unit: str, samples: Sequence[tuple[float, float]], seconds: float) -> "Trend":
        """Each sample is a time and a value."""
        thirds = [[value for time, value in samples if int(3 * time / seconds) == third] for third in range(3)]
        assert min(map(len, thirds)) >= MIN_SAMPLES, f"{subject}, {unit}: the thirds have only {list(map(len, thirds))} samples"
        return Trend(subject, unit, [median(third) for third in thirds])

    @property
    def levels_off(self) -> bool:
        if self.unit in UNJUDGED:
            return True
        factor, amount = TOLERANCES[self.unit]
        return self.medians[2] <= factor * self.medians[1] + amount

    def __str__(self) -> str:
        verdict = "" if self.unit in UNJUDGED else "level" if self.levels_off else "GROWS"
        return f"{self.subject:14}{self.unit:12}{''.join(f'{value:10.1f}' for value in self.medians)}  {verdict}"
