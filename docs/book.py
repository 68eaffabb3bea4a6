#!/usr/bin/env python3
"""Builds the manual as a static site with search. Needs `mdbook` 0.5.

The lists in docs/README.md are the table of contents. A listed README brings the other pages of its folder along.
A link to a file that is not part of the site becomes its text, with the file's path in the repository.
"""

import argparse
import os
import re
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

DOCS = Path(__file__).resolve().parent
ROOT = DOCS.parent
INDEX = DOCS / "README.md"
CODE_OR_LINK = re.compile(r"(?ms)^ *```.*?^ *```|`[^`]*`|(?P<image>!?)\[(?P<text>[^\[\]]*)\]\((?P<path>[^():#\s]+)(?P<anchor>#[^)]*)?\)")


def site_path(file: Path) -> Path:
    path = file.relative_to(DOCS) if file.is_relative_to(DOCS) else "repository" / file.relative_to(ROOT)
    return path.with_name("index.md") if path.name == "README.md" else path


def entry(page: Path) -> str:
    title = re.findall(r"(?m)^# (.+)", page.read_text())[0]
    return f"[{title}]({site_path(page)})"


def contents() -> tuple[str, set[Path]]:
    """The text of mdBook's SUMMARY.md, and the pages in it."""
    lines, pages = ["# Summary\n", entry(INDEX)], {INDEX}
    for heading, items in re.findall(r"(?m)^## (.+)\n\n((?:- .+\n)+)", INDEX.read_text()):
        lines.append(f"\n# {heading}\n")
        for target in re.findall(r"\]\((.+?)\)", items):
            page = (DOCS / target).resolve()
            children = sorted(set(page.parent.glob("*.md")) - {page}) if page.name == "README.md" else []
            lines += [f"- {entry(page)}", *(f"  - {entry(child)}" for child in children)]
            pages |= {page, *children}
    return "\n".join(lines), pages


def write(path: Path, content: bytes) -> None:
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_bytes(content)


def copy_page(page: Path, pages: set[Path], source: Path) -> None:
    """Copies a page and its images into mdBook's source folder, and points its links at the site."""

    def rewrite(link: re.Match[str]) -> str:
        if not link["path"]:
            return link[0]
        target = (page.parent / link["path"]).resolve()
        if target / "README.md" in pages:
            target /= "README.md"
        if link["image"]:
            write(source / site_path(target), target.read_bytes())
        elif target not in pages:
            path = f"`{target.relative_to(ROOT)}`"
            return path if target.name in link["text"] and " " not in link["text"] else f"{link['text']} ({path})"
        return f"{link['image']}[{link['text']}]({os.path.relpath(site_path(target), site_path(page).parent)}{link['anchor'] or ''})"

    # mdBook would take the end of a heading such as `GET /v1/tables/{table}` for HTML attributes.
    text = re.sub(r"(?m)^(##+ .*)\}$", r"\1&#125;", page.read_text())
    write(source / site_path(page), CODE_OR_LINK.sub(rewrite, text).encode())


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("folder", nargs="?", type=Path, help="where to write the site; without it, the build is only checked")
    folder = parser.parse_args().folder
    summary, pages = contents()
    if unlisted := sorted(str(page.relative_to(ROOT)) for page in set(DOCS.rglob("*.md")) - pages):
        sys.exit(f"the site lacks {', '.join(unlisted)}: add each page to a list in docs/README.md")
    if not shutil.which("mdbook"):
        sys.exit("mdbook is missing: install it from conda-forge, or with `cargo install mdbook`")
    with tempfile.TemporaryDirectory() as work:
        shutil.copy(DOCS / "book.toml", work)
        write(Path(work, "src/SUMMARY.md"), summary.encode())
        for page in pages:
            copy_page(page, pages, Path(work, "src"))
        # mdBook empties its destination, so it never gets the caller's folder.
        subprocess.run(["mdbook", "build", work], check=True)
        if folder:
            shutil.copytree(Path(work, "book"), folder, dirs_exist_ok=True)
            print(f"open {folder / 'index.html'}")


if __name__ == "__main__":
    main()
