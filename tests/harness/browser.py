"""Headless Chromium, and a tab with the console that records everything that must not happen."""

import re
import shutil
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from urllib.parse import urlencode

from playwright.sync_api import (
    Browser,
    ConsoleMessage,
    Locator,
    expect,
    sync_playwright,
)

from .rest import DEADLINE_SECONDS

ASSETS = Path(__file__).resolve().parents[2] / "console" / "assets"
FLAGS = [
    "--disable-gpu",
    "--disable-quic",
    "--no-first-run",
    "--disable-background-networking",
    "--disable-component-update",
    "--disable-sync",
    "--no-proxy-server",
    "--host-resolver-rules=MAP localhost 127.0.0.1, MAP * ~NOTFOUND, EXCLUDE 127.0.0.1",
]
REPORT_VIOLATIONS = "addEventListener('securitypolicyviolation', (e) => console.error(`CSP: ${e.violatedDirective} ${e.blockedURI}`))"
# Resolves with the time since navigation, one frame after the selector matches and nothing is loading any more.
SHOWN = r"""async ([selector, timeout]) => {
  const frame = () => new Promise(requestAnimationFrame);
  const deadline = performance.now() + timeout;
  while (!document.querySelector(selector) || document.querySelector(".loading")) {
    if (performance.now() > deadline) throw new Error(`${location.hash} does not show ${selector}:\n${document.body.innerText}`);
    await frame();
  }
  await frame();
  await frame();
  return performance.now();
}"""


def find_chromium() -> str | None:
    """Prefers the headless shell. The full browser builds a window for each tab, which takes more time than most pages."""
    return shutil.which("chromium-headless-shell") or shutil.which("chromium") or shutil.which("chromium-browser")


@contextmanager
def chromium() -> Iterator[Browser]:
    if not (path := find_chromium()):
        raise SystemExit("chromium is not on the PATH: install it, for example with `apt-get install chromium`")
    expect.set_options(timeout=DEADLINE_SECONDS * 1000)
    with sync_playwright() as playwright, playwright.chromium.launch(executable_path=path, args=FLAGS) as browser:
        yield browser


@dataclass(frozen=True)
class View:
    """A page of the console. `content` is a CSS selector that matches once its data are shown."""

    name: str
    route: str
    content: str
    needs_gateway: bool = False
    reads_tables: bool = False


def views(table: str, derived: str) -> list[View]:
    """All pages, with a raw and a derived table as examples."""
    return [
        View("overview", "", ".health"),
        View("servers", "servers", "[aria-label='Tablet servers'] tbody tr"),
        View("server", "servers/1", "[aria-label='Details']"),
        View("tables", "tables", "tbody tr"),
        View("table", f"tables/{table}", "main:has(.stats) .key-range"),
        View("heatmap", "heatmap", "[aria-label='Hottest keys']"),
        View("procedures", "procedures", "[aria-label='Schedules']"),
        View("backups", "backups", "main:has(.stats) [aria-label='Dropped tables']"),
        View("derived-graph", "derived", ".dag-canvas canvas"),
        View("derived-list", "derived?view=list", ".dag-list tbody tr"),
        View("derived-table", f"derived/{derived}", "[aria-label='Definition'] pre", reads_tables=True),
        View("connectors", "connectors", "[aria-label='Sources and exports']"),
        View("sql", "data?tab=sql", "textarea", needs_gateway=True),
        View("rows", "data?" + urlencode({"tab": "rows", "table": table}), ".values", needs_gateway=True, reads_tables=True),
        View("queries", "data?tab=queries", "[aria-label='Running queries']"),
        View("clients", "data?tab=clients", "[aria-label='Traffic by protocol'] tbody tr", needs_gateway=True),
        View("changes", "changes", "[aria-label='Change log'] tbody tr", reads_tables=True),
        View("access", "access", "[aria-label='Access'], [aria-label='Tokens']"),
        View("erasures", "erasures", "[aria-label='Erasures']", needs_gateway=True),
    ]


class Console:
    """A tab in a browser profile of its own. `base` is the URL of the server, without a trailing slash."""

    def __init__(self, browser: Browser, base: str, width: int = 1280, height: int = 900) -> None:
        self.base = base
        self.problems: list[str] = []
        self.requests: list[str] = []
        self._tolerated: list[tuple[int, str]] = []
        self.page = browser.new_page(viewport={"width": width, "height": height})
        self.page.set_default_timeout(DEADLINE_SECONDS * 1000)
        self.page.add_init_script(REPORT_VIOLATIONS)
        self.page.on("console", self._on_message)
        self.page.on("pageerror", lambda error: self.problems.append(f"uncaught: {error.stack or error}"))
        self.page.on("request", lambda request: self._on_request(request.url))

    def _on_message(self, message: ConsoleMessage) -> None:
        url = message.location["url"]
        failure = re.match(r"Failed to load resource: (?:the server responded with a status of (\d+)|net::)", message.text)
        is_tolerated = failure and any(int(failure[1] or 0) == status and part in url for status, part in self._tolerated)
        if message.type == "error" and not is_tolerated:
            self.problems.append(f"{message.text} ({url})")

    def _on_request(self, url: str) -> None:
        if not url.startswith((f"{self.base}/", "blob:")):
            self.problems.append(f"request outside {self.base}: {url}")
        self.requests.append(url.removeprefix(self.base))

    def tolerate(self, status: int, part: str) -> None:
        """Accepts responses with this status for URLs that contain `part`. Status 0 is a broken connection."""
        self._tolerated.append((status, part))

    def open(self, route: str, content: str = "main h1") -> float:
        """Loads `#/route` as a new document. Returns the milliseconds until its content shows."""
        self.page.goto("about:blank")
        self.requests.clear()
        self.page.goto(f"{self.base}/console/#/{route}", wait_until="commit")
        return self.shown(content)

    def show(self, view: View) -> float:
        return self.open(view.route, view.content)

    def shown(self, content: str) -> float:
        return float(self.page.evaluate(SHOWN, [content, DEADLINE_SECONDS * 1000]))

    def api_urls(self) -> set[str]:
        """The REST URLs that were requested since `open`. Polling repeats them."""
        return {url for url in self.requests if url.startswith("/v1/")}

    def card(self, title: str) -> Locator:
        return self.page.locator("main").locator(f"section[aria-label='{title}']")

    def row(self, card: str, text: str) -> Locator:
        """The rows of a card that have an element with exactly this text."""
        return self.card(card).locator("tbody tr").filter(has=self.page.get_by_text(text, exact=True))

    def close(self) -> None:
        """Closes the tab, and fails if a problem was recorded."""
        self.page.close()
        if self.problems:
            raise AssertionError("the browser reported:\n" + "\n".join(self.problems))
