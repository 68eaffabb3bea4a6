#!/usr/bin/env python3
"""Prints the licences of Stele and of the crates in its binary, which each package must carry. The argument is the build's features."""

import json
import subprocess
import sys
from collections import defaultdict
from pathlib import Path

NAMES = ("LICENSE", "LICENCE", "COPYING", "NOTICE")


def cargo(*arguments: str) -> str:
    return subprocess.check_output(["cargo", *arguments, "--locked", "--manifest-path", "cli/Cargo.toml", "--features", sys.argv[1]], text=True)


def licence_texts(folder: Path) -> set[str]:
    """Includes those of the C libraries that a crate bundles in a subfolder."""
    files = [file for file in [*folder.glob("*"), *folder.glob("*/*")] if file.is_file() and file.suffix != ".rs"]
    return {file.read_text(errors="replace").strip() for file in files if file.name.upper().startswith(NAMES)}


def main() -> None:
    used = {" ".join(line.split()[:2]) for line in cargo("tree", "--edges", "no-dev", "--prefix", "none").splitlines()}
    crates_by_text: dict[str, list[str]] = defaultdict(list)
    crates_by_text[Path("LICENSE").read_text().strip()].append("Stele")
    print("Stele is built from these crates. Their source code is on crates.io.\n")
    for package in json.loads(cargo("metadata", "--format-version", "1"))["packages"]:
        name = f"{package['name']} v{package['version']}"
        if package["source"] and name in used:
            print(f"{name}: {package['license']}")
            for text in sorted(licence_texts(Path(package["manifest_path"]).parent)):
                crates_by_text[text].append(name)
    for text, crates in crates_by_text.items():
        print(f"\n==== {', '.join(crates)}\n\n{text}")


if __name__ == "__main__":
    main()
