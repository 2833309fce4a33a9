"""Generates the Python API reference: one mkdocstrings directive for each name that a package exports."""

from __future__ import annotations

import ast
from pathlib import Path


def render(source: Path, packages: list[str]) -> str:
    """Returns the page's Markdown. A name that several packages export appears under the first of them."""
    blocks = ["# Python API", "This reference is generated from the docstrings of the package `tributary-federated`."]
    seen: set[str] = set()
    for package in packages:
        exports = find_exports(source.joinpath(*package.split("."), "__init__.py"))
        blocks.append(f"## `{package}`")
        # The path includes the module, because `sweep` and `export` each name both a function and a module.
        blocks += [f"::: {package}.{exports[name]}" for name in sorted(exports.keys() - seen, key=str.swapcase)]
        seen.update(exports)
    return "\n\n".join(blocks) + "\n"


def find_exports(init: Path) -> dict[str, str]:
    """Maps the names in `__all__`, and those imported as `X as X`, to their paths within the package."""
    names: list[str] = []
    paths = {}
    for node in ast.walk(ast.parse(init.read_text(encoding="utf-8"))):
        if isinstance(node, ast.Assign) and ast.unparse(node.targets[0]) == "__all__":
            names += ast.literal_eval(node.value)
        elif isinstance(node, ast.ImportFrom) and node.level == 1 and node.module:
            paths.update({alias.asname or alias.name: f"{node.module}.{alias.name}" for alias in node.names})
            names += [alias.name for alias in node.names if alias.asname == alias.name]
    return {name: paths.get(name, name) for name in names}
