"""Markdown tables, and the comparison of figures with their targets."""

from collections.abc import Callable

# `add_argument` of a part's group of options.
AddOption = Callable[..., object]


def header(*columns: str) -> None:
    row(*columns)
    print("|---:" * len(columns) + "|")


def row(*cells: object) -> None:
    print("|", " | ".join(map(str, cells)), "|", flush=True)


class Targets:
    """Collects the rows of a part's last table."""

    def __init__(self) -> None:
        self._rows: list[tuple[str, str, str]] = []
        self._are_met = True

    def add(self, measure: str, result: str, target: str = "", is_met: bool = True) -> None:
        self._rows.append((measure, result, target if is_met else f"{target}: **missed**"))
        self._are_met &= is_met

    def at_most(self, measure: str, result: float, limit: float, digits: int = 0) -> None:
        """A result of NaN misses the target."""
        self.add(measure, f"{result:,.{digits}f}", f"≤ {round(limit, digits):,g}", result <= limit)

    def report(self) -> bool:
        """Prints the table, and returns whether all targets are met."""
        print("\n| Measure | Result | Target |\n|---|---:|---|")
        for cells in self._rows:
            row(*cells)
        return self._are_met
