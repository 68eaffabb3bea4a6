"""Follows whole pages of the manual, each on a new `stele up`. The tests of each client run the examples of its guide."""

import shutil
import socket
from pathlib import Path

import pytest
from support import ROOT, docs, servers

DOCS = ROOT / "docs"
AFTER_THE_TUTORIAL = [
    "concepts/derived-tables",
    "guides/backups",
    "guides/define-derived-tables",
    "guides/deploy-changes",
    "guides/failures",
    "guides/incremental-maintenance",
    "guides/indexes",
    "guides/operate-derived-tables",
    "guides/query-with-sql",
    "guides/read-and-write-rows",
    "guides/test-derived-tables",
]
WITH_AUTHENTICATION = ["guides/access-policies", "guides/authentication"]
RECIPES = sorted(f"recipes/{page.stem}" for page in DOCS.glob("recipes/*.md"))
PAGES = [*RECIPES, *AFTER_THE_TUTORIAL, *WITH_AUTHENTICATION, "concepts/data-model", "guides/load-data", "guides/memory-and-disk", "guides/privacy"]
SHORT = {"recipes/features", "guides/load-data", "guides/read-and-write-rows"}


@pytest.mark.parametrize("page", [pytest.param(page, marks=[] if page in SHORT else pytest.mark.long) for page in PAGES])
def test_the_page_runs_as_written(binary: str, tmp_path: Path, page: str) -> None:
    text, folder = (DOCS / f"{page}.md").read_text(), tmp_path / "reader"
    if "vmalert" in text and not shutil.which("vmalert"):
        pytest.skip("needs Debian's package victoria-metrics")
    if page in AFTER_THE_TUTORIAL:
        tutorial = (DOCS / "tutorial.md").read_text()
        text = tutorial[tutorial.index("## 2.") : tutorial.index("## 4.")] + text
    folder.mkdir()
    with servers.up(binary, tmp_path, auth=page in WITH_AUTHENTICATION) as stele, socket.socket() as no_alertmanager:
        no_alertmanager.bind(("127.0.0.1", 0))
        text = text.replace(":9093", f":{no_alertmanager.getsockname()[1]}").replace(":8880", ":0")
        docs.follow(stele, text, folder)
