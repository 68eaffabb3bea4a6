"""The fixtures of all SQL tests."""

from harness.timing import periods

__all__ = ["periods"]
