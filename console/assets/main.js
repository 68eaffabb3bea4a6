// The console's entry point: maps routes to pages, and redraws the current page.

import { h, render } from "./lib/dom.js";
import { Page, Resource } from "./lib/page.js";
import { currentRoute, href } from "./lib/route.js";
import { isAdmin, session } from "./lib/session.js";
import { setting } from "./lib/settings.js";
import { loginForm, resumeLogin } from "./ui/login.js";
import { empty, loaded, notice } from "./ui/parts.js";
import { sidebar, staleBanner } from "./ui/shell.js";

/**
 * `list` is the module of `#/section`, and `detail` that of `#/section/name`.
 * @type {(import("./ui/shell.js").Entry & { list: string, detail?: string })[]}
 */
const SECTIONS = [
  { section: "", title: "Overview", list: "overview.js", icon: "M2 10h3.5L8 4l4 12 2.5-6H18" },
  { section: "servers", title: "Servers", list: "servers.js", detail: "server.js", icon: "M3 3.5h14v5H3zM3 11.5h14v5H3zM6 6h.01M6 14h.01" },
  { section: "tables", title: "Tables", list: "tables/list.js", detail: "tables/table.js", icon: "M3 4h14v12H3zM3 8h14M3 12h14M8 8v8" },
  {
    section: "heatmap",
    title: "Heat map",
    list: "heat/page.js",
    icon: "M10 2.5c1 3.5 5 5 5 9.5a5 5 0 0 1-10 0c0-2 1-3 2-4l1.5 2c1-2 1.5-4.5 1.5-7.5z",
  },
  {
    section: "procedures",
    title: "Procedures",
    list: "procedures/page.js",
    icon: "M3 5l1.5 1.5L7 4M3 13l1.5 1.5L7 12M10.5 5.5H17M10.5 13.5H17",
  },
  { section: "backups", title: "Backups", list: "backups/page.js", icon: "M2.5 4h15v4h-15zM4 8v8.5h12V8M8 11.5h4" },
  {
    section: "derived",
    title: "Derived tables",
    list: "derived/graph.js",
    detail: "derived/table.js",
    icon: "M2 8h5v4H2zM13 3h5v4h-5zM13 13h5v4h-5zM7 10h3M13 5h-3v10h3",
  },
  {
    section: "connectors",
    title: "Connectors",
    list: "connectors/list.js",
    detail: "connectors/connector.js",
    icon: "M3 6.5h13M13 3.5l3 3-3 3M17 13.5H4M7 10.5l-3 3 3 3",
  },
  { section: "data", title: "Data", list: "data/page.js", icon: "M4 5.5l4.5 4.5L4 14.5M10.5 15H16" },
  { section: "changes", title: "Changes", list: "changes.js", icon: "M10 3a7 7 0 1 0 0 14 7 7 0 0 0 0-14zM10 6v4l2.5 2" },
  { section: "access", title: "Access", list: "access/page.js", icon: "M4.5 9h11v8h-11zM7 9V6a3 3 0 0 1 6 0v3M10 12v2" },
  { section: "erasures", title: "Erasures", list: "erasures.js", detail: "erasures.js", icon: "M3.5 6h13M8 6V3.5h4V6M5.5 6l1 11h7l1-11" },
];
/** The only section for principals who are not admins. The others show the whole cluster. */
const USER_SECTION = "data";
/** How often the current page checks for data that are due. */
const TICK_MS = 250;

const root = /** @type {HTMLElement} */ (document.getElementById("app"));
/** @type {Resource<ProcessInfo>} */
const process = new Resource(() => "/v1/admin/process", Infinity, draw);
/** @type {Resource<Identity>} */
const identity = new Resource(() => "/v1/auth/whoami", Infinity, identified);
/** @type {{ place: string, page: Page, view: () => import("./lib/dom.js").Child } | null} */
let current = null;

/**
 * Replaces the current page.
 * @param {string} place
 * @param {string | undefined} module
 * @param {Page} page
 */
async function open(place, module, page) {
  const isFirst = current === null;
  current?.page.close();
  const opened = (current = { place, page, view: () => h("div.loading", { role: "status" }, "Loading…") });
  /** @type {import("./lib/page.js").Mount} */
  const mount = await (module ? import(`./pages/${module}`).then((loaded) => loaded.default).catch(() => unavailable) : notFound);
  if (page.signal.aborted) return;
  current = { ...opened, view: mount(page) };
  draw();
  scrollTo(0, 0);
  if (!isFirst) root.querySelector("main")?.focus({ preventScroll: true });
}

/** @type {import("./lib/page.js").Mount} */
function notFound() {
  return () => empty("There is no such page", h("a", { href: href("") }, "Go to the overview"));
}

/** @type {import("./lib/page.js").Mount} */
function unavailable() {
  return () => notice("critical", `This page could not be loaded from ${location.host}. Reload it, or open the console of another server.`);
}

function identified() {
  session.identity = identity.data;
  draw();
}

function afterLoginAttempt() {
  if (session.challenge === null) for (const resource of [process, identity]) resource.reload();
  draw();
}

function draw() {
  document.documentElement.dataset.theme = setting("theme");
  if (session.challenge === null) return drawPage();
  current?.page.close();
  [current, process.error, identity.error] = [null, null, null];
  document.title = "Log in · Stele";
  render(root, loginForm(afterLoginAttempt));
}

function drawPage() {
  const isUser = session.identity !== null && !isAdmin();
  if (isUser && currentRoute().section !== USER_SECTION) history.replaceState(null, "", href(USER_SECTION));
  const sections = SECTIONS.filter((candidate) => !isUser || candidate.section === USER_SECTION);
  const { section, name } = currentRoute();
  const entry = SECTIONS.find((candidate) => candidate.section === section);
  const place = `${section}/${name}`;
  if (process.data && session.identity && current?.place !== place)
    void open(place, name ? entry?.detail : entry?.list, new Page(name, process.data, draw));
  document.title = [name, entry?.title, "Stele"].filter(Boolean).join(" · ");
  current?.page.update();
  const content = loaded(process, () => loaded(identity, () => current?.view()));
  const main = h("main", { key: place, tabindex: -1 }, staleBanner(current?.page.resources ?? []), content);
  render(root, sidebar(sections, section, process.data, draw), main);
}

function tick() {
  process.update();
  identity.update();
  current?.page.update();
}

await resumeLogin();
addEventListener("hashchange", draw);
matchMedia("(prefers-color-scheme: dark)").addEventListener("change", draw);
setInterval(tick, TICK_MS);
tick();
draw();
