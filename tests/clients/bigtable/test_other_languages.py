"""Google's Java, Go and Node.js clients and `cbt`, on the admin and data APIs."""

from collections.abc import Callable

import pytest
from support import programs
from support.docs import run_examples
from support.servers import Stele

pytestmark = pytest.mark.long

# Each program makes the same calls, and prints their results.
SCENARIO = [
    "filtered r1 r3",
    "matched true",
    "counter 5",
    "split r2",
    "remaining r0 r2 r3",
    "restored r0 r1 r2 r3",
    "tables copy",
]


@pytest.mark.parametrize("heading", ["Java", "Go", "Node.js", "cbt"])
def test_the_docs_example(stele: Stele, heading: str) -> None:
    assert "Ada" in run_examples(stele, "guides/bigtable-clients.md", heading)


@pytest.mark.parametrize(
    ("run", "source"),
    [
        (programs.java, "BigtableScenario.java"),
        (programs.go, "./scenario"),
        (programs.node, "bigtable-scenario.js"),
    ],
)
def test_the_scenario(stele: Stele, run: Callable[..., str], source: str) -> None:
    assert run(source, env=stele.env).splitlines() == SCENARIO


def test_cbt(stele: Stele) -> None:
    def cbt(command: str) -> str:
        return programs.run(
            programs.cbt(),
            "-project=test",
            "-instance=cbt",
            "-creds=/dev/null",
            *command.split(),
            env=stele.env,
        )

    cbt("createtable t families=f,n:never:intsum splits=b")
    cbt("createfamily t g")
    cbt("setgcpolicy t g maxversions=2 or maxage=1d")
    assert "versions() > 2 || age() > 1d" in cbt("ls t")
    for key in "abc":
        cbt(f"set t {key} f:q=value-{key} g:q=other")
        cbt("addtocell t a n:q=2@0")
    assert r"\x00\x06" in cbt("lookup t a columns=n:q")
    cbt("waitforreplication t")
    cbt("deletefamily t g")
    last = cbt("read t reversed=true count=1")
    assert "value-c" in last and "other" not in last
    cbt("deleterow t b")
    assert cbt("count t").strip() == "2"
    cbt("deleteallrows t")
    assert cbt("count t").strip() == "0"
    cbt("deletetable t")
    assert cbt("ls") == ""
