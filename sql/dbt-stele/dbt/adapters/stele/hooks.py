"""Hooks that were written for PostgreSQL: statements that have no counterpart in Stele, and writes to the model's own table."""

import re

import sqlparse

NO_GRANTS = "Stele takes grants from access policies"
NO_CONSTRAINTS = "Stele does not enforce it, so use a data test"
# REVOKE is not listed. Skipping it would leave an access that the project means to end.
SKIPPED = {
    r"grant\s|alter\s+default\s+privileges\b[^;]*\bgrant\s+(?!option\b)\w": NO_GRANTS,
    r"(vacuum|cluster|reindex)\b": "Stele maintains its storage by itself",
    r"alter\s+table\s+\S+\s+add\s+(constraint\s+\S+\s+)?(primary\s+key|foreign\s+key|unique)\s*\([^)]*\)[^,]*$": NO_CONSTRAINTS,
    r"create\s+unique\s+index\b": NO_CONSTRAINTS,
}
# Spares other SQL the slow splitting.
CANDIDATE = re.compile(r"(^|;|\*/)[ \t]*(grant|alter|vacuum|cluster|reindex|create\s+unique)\b", re.IGNORECASE | re.MULTILINE)
LEADING_COMMENTS = re.compile(r"\A(\s|--[^\n]*|/\*.*?\*/)*", re.DOTALL)
OWN_WRITE = re.compile(r"\b((insert|merge)\s+into|update|delete\s+from|truncate(\s+table)?)\s+{{-?\s*this\s*-?}}", re.IGNORECASE)


def without_skipped(sql: str) -> tuple[str, list[str]]:
    """The statements to send, and a warning for each of the others."""
    kept, warnings = [], []
    for statement in sqlparse.split(sql) if CANDIDATE.search(sql) else []:
        text = LEADING_COMMENTS.sub("", statement)
        if reason := next((reason for start, reason in SKIPPED.items() if re.match(start, text, re.IGNORECASE)), None):
            warnings.append(f"skipped `{' '.join(text.split())}`: {reason}")
        elif text.strip(";"):
            kept.append(statement)
    return "\n".join(kept) if warnings else sql, warnings


def writes_own_table(template: str) -> bool:
    return OWN_WRITE.search(template) is not None
