#!/usr/bin/env python3
"""Checks the structure of the repository, and exits with 1 if it finds a violation.

- The children of a module must not import each other in a cycle.
- A folder has at most 25 .rs files.
- A production file has at most 500 lines, not counting its inline tests.
- Only `cli` imports the crates in frontends/, and they do not import each other.
- A front end does not import the servers or the storage engine.
- Neither does a crate in connectors/, and only `cli` imports these from outside.
- A database driver imports only DRIVER_IMPORTS, and only connectors/drivers imports a driver.
- Production code names no release, except in the upgrade boundary and the readers of stored formats.
- Only `cli` imports `upgrade`.
- The tests of every crate depend on WORKSPACE_HACK, directly or not.
- ARCHITECTURE.md lists every crate with its package name, above the crates that it imports. Its tree has every top-level folder.

Imports are found as text (`crate::`, `super::`, `self::` and `child::` paths, with `use` trees expanded).
A name that a parent re-exports is followed to the file that defines it. A method call into an `impl`
block in a sibling file is not an import, so cycle counts are lower bounds.
"""

import os
import re
import sys
from collections import Counter, defaultdict
from collections.abc import Iterator
from pathlib import Path

Module = tuple[str, ...]
# The file and the code of each module.
Crate = dict[Module, tuple[str, str]]
# The names that each module imports from each of its siblings.
Graph = dict[str, dict[str, set[str]]]

MAX_FILES, MAX_LINES = 25, 500
SERVER_CRATES = {"master", "tabletserver", "storage"}
CONNECTOR_FRAMEWORK = {"connectors/api", "connectors/runtime", "connectors/drivers"}
DRIVER_IMPORTS = {"common", "connectors/api"}
WORKSPACE_HACK = "libs/workspace-hack"
UPGRADE_BOUNDARY = ("upgrade/src/", "master/src/upgrade/")
FORMAT_READERS = ("storage/src/format/",)
# "release 0.3", "0.2.0" outside an address, or "an older gateway". The lines of a comment are joined first.
RELEASE_NAME = re.compile(
    r"\breleases? (?:(?:up to|before|from|since) )?\d+\.\d|(?<![\w.\"])0\.[1-9]\.0(?![\w\"]|\.\d)"
    r"|\b(?:earlier|older|previous|former|old|later|newer) releases?\b|\b(?:earlier|older) (?:gateway|master|tablet server|runner)s?\b",
    re.IGNORECASE,
)
SKIP = {".git", "node_modules"}
NOISE = re.compile(r"//[^\n]*|/\*.*?\*/|\bb?r(#*)\".*?\"\1|\"(?:\\.|[^\"\\])*\"|'(?:\\.[^']*|[^'\\])'", re.DOTALL)
TEST_ATTR = r"#\[cfg\((?:test|all\(test[^\]]*)\)\]\s*(?:#\[[^\]]*\]\s*)*(?:pub(?:\([^)]*\))?\s+)?mod\s+"
USE = re.compile(r"(pub(?:\([^)]*\))?\s+)?\buse\s+([^;]+);")


def walk(suffix: str) -> Iterator[str]:
    for folder, subfolders, names in os.walk("."):
        build_output = {"target"} if "Cargo.toml" in names else set()
        subfolders[:] = sorted(set(subfolders) - SKIP - build_output)
        yield from (os.path.normpath(os.path.join(folder, name)) for name in sorted(names) if name.endswith(suffix))


def read(path: str) -> str:
    with open(path, encoding="utf-8") as file:
        return file.read()


def blank(text: str) -> str:
    """Replaces comments and literals by spaces, keeping every offset and line number."""
    return NOISE.sub(lambda match: re.sub(r"[^\n]", " ", match.group()), text)


def without_inline_tests(code: str) -> str:
    match = re.search(TEST_ATTR + r"\w+\s*\{", code)
    return code[: match.start()] if match else code


def load_crate(src: str) -> Crate:
    """Maps the module path of each production file to (file, code), following `mod` declarations."""
    modules: Crate = {}

    def visit(module: Module, path: str, folder: str) -> None:
        code = without_inline_tests(blank(read(path)))
        modules[module] = (path, code)
        test_only = set(re.findall(TEST_ATTR + r"(\w+)\s*;", code))
        for name in re.findall(r"\bmod\s+(\w+)\s*;", code):
            for child in (f"{folder}/{name}.rs", f"{folder}/{name}/mod.rs"):
                if name not in test_only and os.path.exists(child):
                    visit(module + (name,), child, f"{folder}/{name}")

    for root in (f"{src}/main.rs", f"{src}/lib.rs"):
        if os.path.exists(root):
            visit((), root, src)
    return modules


def expand(tree: str) -> Iterator[tuple[list[str], str]]:
    """Expands `a::{b, c::d as e}` to (path, local name) pairs."""
    stack: list[list[str]] = []
    prefix: list[str] = []
    for token in re.findall(r"\w+\s+as\s+\w+|\w+|[{},*]", tree + ","):
        if token == "{":
            stack.append(prefix[:])
        elif token in ",}":
            base = stack[-1] if stack else []
            if len(prefix) > len(base):
                last = prefix[-1].split()
                path = prefix[:-1] + ([] if last[0] == "self" else [last[0]])
                yield path, (path[-1] if last[-1] == "self" else last[-1])
            if token == "}":
                stack.pop()
            prefix = stack[-1][:] if stack else []
        else:
            prefix.append(token)


def imports(modules: Crate) -> dict[tuple[Module, Module], set[str]]:
    """Returns {(from module, to module): names}."""
    aliases = {m: {name: path for _, tree in USE.findall(code) for path, name in expand(tree)} for m, (_, code) in modules.items()}

    def resolve(module: Module, path: list[str], depth: int = 0) -> Module | None:
        if path[0] not in ("crate", "super", "self") and module + (path[0],) not in modules:
            return None
        for index, part in enumerate(path):
            if part == "crate":
                module = ()
            elif part == "super":
                module = module[:-1]
            elif module + (part,) in modules:
                module += (part,)
            elif part != "self":
                if part in aliases[module] and depth < 8:
                    return resolve(module, aliases[module][part] + path[index + 1 :], depth + 1)
                break
        return module

    edges: dict[tuple[Module, Module], set[str]] = defaultdict(set)
    for module, (_, code) in modules.items():
        paths = [path for _, tree in USE.findall(code) for path, _ in expand(tree)]
        paths += [path.split("::") for path in re.findall(r"(?<![:\w])[a-z_]\w*(?:::\w+)+", USE.sub("", code))]
        for path in paths:
            target = resolve(module, path)
            if target is not None and target != module:
                edges[module, target].add(path[-1])
    return edges


def components(graph: Graph) -> list[tuple[str, ...]]:
    """Strongly connected components of more than one node."""
    reach: dict[str, set[str]] = {}
    for start in graph:
        seen: set[str] = set()
        todo = list(graph[start])
        while todo:
            node = todo.pop()
            if node not in seen:
                seen.add(node)
                todo.extend(graph.get(node, ()))
        reach[start] = seen
    return sorted({tuple(sorted(b for b in reach[a] if a in reach.get(b, ()))) for a in graph if a in reach[a]})


def cycles(modules: Crate) -> Iterator[tuple[Module, tuple[str, ...], list[str]]]:
    """Yields (parent, members, imports) for each cycle among the children of one module."""
    edges = imports(modules)
    for parent in sorted(modules):
        depth = len(parent)
        graph: Graph = defaultdict(lambda: defaultdict(set))
        for (a, b), names in edges.items():
            if a[:depth] == b[:depth] == parent and min(len(a), len(b)) > depth and a[depth] != b[depth]:
                graph[a[depth]][b[depth]] |= names
        for members in components(graph):
            pairs = [(source, target) for source in members for target in members if target in graph[source]]
            yield parent, members, [f"{source} -> {target}: {', '.join(sorted(graph[source][target]))}" for source, target in pairs]


def crates() -> list[str]:
    return [os.path.dirname(path) for path in walk("Cargo.toml") if os.path.isdir(os.path.join(os.path.dirname(path) or "-", "src"))]


def crate_imports(crate: str) -> set[str]:
    """The folders of the workspace crates among a crate's production dependencies."""
    folders = dict(re.findall(r'(?m)^([\w-]+) = \{.*\bpath = "([^"]+)"', read("Cargo.toml")))
    section = read(f"{crate}/Cargo.toml").partition("\n[dependencies]")[2].partition("\n[")[0]
    return {folders[name] for name in re.findall(r"(?m)^[\w-]+", section) if name in folders}


def is_driver(crate: str) -> bool:
    return crate.startswith("connectors/") and crate not in CONNECTOR_FRAMEWORK


def connector_violations(crate: str, imported: str) -> Iterator[str]:
    is_inside = crate.startswith("connectors/")
    if is_driver(crate) and imported not in DRIVER_IMPORTS:
        yield f"{crate} imports {imported}, but a driver only translates. Move that code into connectors/runtime or connectors/api."
    elif is_driver(imported) and crate != "connectors/drivers":
        yield f"{crate} imports {imported}, which a build may leave out. Reach it through connectors/drivers."
    elif imported.startswith("connectors/") and not is_inside and crate != "cli":
        yield f"{crate} imports {imported}, but only cli starts connectors. Use the records of protocol::connectors."
    elif is_inside and imported in SERVER_CRATES:
        yield f"{crate} imports {imported}. Reach it through cluster-client."


def layer_violations() -> Iterator[str]:
    for crate in crates():
        for imported in sorted(crate_imports(crate)):
            yield from connector_violations(crate, imported)
            if imported == "upgrade" and crate != "cli":
                yield f"{crate} imports upgrade, but other code sees only the present state. Move that code into a migration."
            if imported.startswith("frontends/") and crate != "cli":
                yield f"{crate} imports {imported}, but only cli assembles front ends. Move the shared code into gateway or below."
            if crate.startswith("timeseries/") and imported != "timeseries/model":
                yield f"{crate} imports {imported}, but the time series crates share only timeseries/model. Move that code to the caller."
            if imported == "timeseries/store" and crate != "storage":
                yield f"{crate} imports {imported}, which is private to storage. Use the types of timeseries/model."
            if crate.startswith("frontends/") and imported in SERVER_CRATES:
                yield f"{crate} imports {imported}. Reach it through gateway::frontend or cluster-client."


def imports_hack(crate: str) -> bool:
    return crate == WORKSPACE_HACK or any(map(imports_hack, crate_imports(crate)))


def workspace_members() -> list[str]:
    return re.findall(r'"(.+)"', read("Cargo.toml").partition("\nmembers = [")[2].partition("]")[0])


def feature_violations() -> Iterator[str]:
    for crate in workspace_members():
        manifest = read(f"{crate}/Cargo.toml")
        if not imports_hack(crate) and "\nworkspace-hack.workspace" not in manifest and "\nproc-macro = true" not in manifest:
            yield f"`cargo test -p` would rebuild the dependencies of {crate}. Add workspace-hack to its dev-dependencies."


def crate_table_violations(page: str) -> Iterator[str]:
    rows = re.findall(r"(?m)^\| `([\w/-]+)` \| `([\w-]+)` \|", page.partition("\n## Crates\n")[2].partition("\n## ")[0])
    packages = {crate: re.findall(r'(?m)^name = "(.+)"', read(f"{crate}/Cargo.toml"))[0] for crate in workspace_members()}
    for crate, package in sorted(packages.items() - set(rows)):
        yield f"the table of crates lacks the row | `{crate}` | `{package}` |. Add it."
    above: set[str] = set()
    for crate, package in rows:
        if packages.get(crate) != package or crate in above:
            yield f"the row | `{crate}` | `{package}` | is repeated or names no crate. Remove it."
            continue
        for imported in sorted(crate_imports(crate) & above):
            yield f"{crate} imports {imported}, which is above it in the table of crates. Move the shared code down."
        above.add(crate)


def tree_violations(page: str) -> Iterator[str]:
    listed = set(re.findall(r"(?m)^[├└]── ([\w-]+)/", page))
    # Folders of local data and build output have neither a crate nor a page.
    folders = {path.split("/")[0] for path in [*walk("Cargo.toml"), *walk(".md")] if "/" in path and not path.startswith((".", "stele-"))}
    yield from (f"the tree lacks {folder}/. Add it." for folder in sorted(folders - listed))
    yield from (f"the tree has {folder}/, which does not exist. Remove it." for folder in sorted(listed) if not os.path.isdir(folder))


def release_violations(path: str, length: int) -> Iterator[str]:
    """Searches the first `length` characters of a file, which precede its inline tests."""
    if path.startswith(UPGRADE_BOUNDARY + FORMAT_READERS):
        return
    text = re.sub(r"\s*\n\s*//[/!]? ?", " ", read(path)[:length])
    for name in RELEASE_NAME.findall(text):
        yield f"{path}: '{name}' names a release. Write a migration in upgrade/, or describe a stored format by its version."


def violations() -> Iterator[str]:
    page = read("ARCHITECTURE.md")
    yield from (f"ARCHITECTURE.md: {violation}" for violation in [*crate_table_violations(page), *tree_violations(page)])
    yield from layer_violations()
    yield from feature_violations()
    for crate in crates():
        modules = load_crate(f"{crate}/src")
        for parent, members, edges in cycles(modules):
            name = "::".join((crate, *parent))
            advice = "Move the shared items into a module that imports none of these."
            yield "\n    ".join([f"{name}: import cycle among {', '.join(members)}. {advice}", *edges])
        for path, code in modules.values():
            yield from release_violations(path, len(code))
            if (lines := code.count("\n")) > MAX_LINES:
                yield f"{path}: {lines} lines, but the limit is {MAX_LINES}. Split the file."
    for folder, count in Counter(os.path.dirname(path) for path in walk(".rs")).items():
        if count > MAX_FILES:
            yield f"{folder}: {count} .rs files, but the limit is {MAX_FILES}. Group them into subfolders."


def main() -> int:
    os.chdir(Path(__file__).resolve().parent.parent)
    found = list(violations())
    print("\n".join([*found, f"structure violations: {len(found)}"]))
    return 1 if found else 0


if __name__ == "__main__":
    sys.exit(main())
