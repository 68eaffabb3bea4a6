#!/usr/bin/env python3
"""Checks the size of the documentation, and exits with 1 if it finds a violation.

- Each part stays within its budget of words. They are counted as by `wc -w`, so code and tables count too.
- A guide or a recipe has at most five warnings.
- No page has a placeholder for a figure.
"""

import os
import re
import sys
from collections.abc import Iterator
from pathlib import Path

BUDGETS = {
    "docs/guides/**/*.md": 30_000,
    "docs/recipes/**/*.md": 3_000,
    "docs/concepts/**/*.md": 4_500,
    "docs/design/**/*.md docs/testing.md": 19_000,
    "bench/**/*.md": 4_000,
    "CHANGELOG.md": 1_200,
}
MAX_WARNINGS = 5


def pages(patterns: str) -> dict[Path, str]:
    return {path: path.read_text(encoding="utf-8") for pattern in patterns.split() for path in sorted(Path().glob(pattern))}


def violations() -> Iterator[str]:
    for patterns, budget in BUDGETS.items():
        if (words := sum(len(text.split()) for text in pages(patterns).values())) > budget:
            yield f"{patterns}: {words} words, but the budget is {budget}. Cut a topic or a repetition, and keep the sentences whole."
    for path, text in pages("docs/guides/*.md docs/recipes/*.md").items():
        if (count := text.partition("\n## Warnings\n")[2].partition("\n## ")[0].count("\n- ")) > MAX_WARNINGS:
            yield f"{path}: {count} warnings, but the limit is {MAX_WARNINGS}. Keep those of data loss, and move others to the reference."
    for path, text in pages("*.md docs/**/*.md bench/**/*.md").items():
        if re.search(r"not\s+measured", text, re.IGNORECASE):
            yield f"{path}: it says 'not measured'. Give the figure, or remove the topic."


def main() -> int:
    os.chdir(Path(__file__).resolve().parent.parent)
    found = list(violations())
    print("\n".join([*found, f"documentation violations: {len(found)}"]))
    return 1 if found else 0


if __name__ == "__main__":
    sys.exit(main())
