"""Judges the answers to generated queries, and counts the outcomes."""

import re
from collections import Counter, defaultdict

from wire import Rejection, Result, difference, message_kind

# Stele accepts more than PostgreSQL, but never an ambiguous column, an ambiguous alias or a duplicate alias.
AMBIGUITIES = ("42702", "42P09", "42712")
# A refusal is unclear if it is no fault of the query, or if it describes the planner and not the query.
UNCLEAR_CLASSES = ("08", "53", "57", "58", "XX")
UNCLEAR = re.compile(
    r"(?i)internal error|engine cannot run|optimizer|physical|datafusion|schema|arrow|outer_ref|no field named|non-nullable|\b__[a-z]"
    r"|plan: \[|\b(?-i:[A-Z]\w+Exec)\b|unique expression names"
)
FAILURES = ("different", "ambiguity accepted", "unclear refusal", "no delta")


def judge(expected: Result, found: Result, ordered: bool = False) -> tuple[str, str]:
    """The outcome, and its details."""
    if isinstance(expected, Rejection):
        if isinstance(found, Rejection):
            return "both reject", ""
        return "ambiguity accepted" if expected.sqlstate in AMBIGUITIES else "only Stele accepts", expected.message
    if isinstance(found, Rejection):
        return "unclear refusal" if found.sqlstate.startswith(UNCLEAR_CLASSES) or UNCLEAR.search(
            found.message
        ) else "refused", found.message
    detail = difference(expected, found, ordered)
    return ("different", detail) if detail else ("equal", "")


class Tally:
    def __init__(self) -> None:
        self.counts: Counter[str] = Counter()
        self.examples: dict[tuple[str, str], list[tuple[str, str]]] = defaultdict(list)

    def add(self, query: str, outcome: str, detail: str) -> None:
        self.counts[outcome] += 1
        if detail:
            self.examples[outcome, "" if outcome == "different" else message_kind(Rejection("", detail))[:50]].append((query, detail[:300]))

    @property
    def failures(self) -> int:
        return sum(self.counts[outcome] for outcome in FAILURES)

    def report(self) -> str:
        """The shortest queries of each outcome and message, and the counts."""
        lines = []
        for (outcome, kind), examples in sorted(self.examples.items(), key=lambda item: (item[0][0], -len(item[1]))):
            shortest = sorted(examples, key=lambda example: len(example[0]))[: 2 if kind else 50]
            lines += [f"## {outcome} ({len(examples)}) {kind}", *(f"{query}\n    -> {detail}" for query, detail in shortest)]
        return "\n".join([*lines, f"{self.counts.total()} comparisons: {dict(self.counts.most_common())}"])
