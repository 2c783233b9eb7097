"""Generates the methods of the blocking classes from those of the asyncio classes.

    python tools/unasync.py [--check]

The blocking modules are edited in place. Their imports, constructors and own methods stay as they are, and
so does a method that follows a comment starting with "# Handwritten". If an asyncio method's docstring
refers to the blocking method, as in "See `Bucket.get`", the blocking method keeps its docstring.

The unasync package only renames tokens in whole files, so it can't do this or add a `Cancellation` argument.
"""

import argparse
import ast
import difflib
import re
import subprocess
import sys
from pathlib import Path

PACKAGE = Path(__file__).resolve().parent.parent / "src" / "kindred"
# Locks and pipelines are missing because they use threads where their asyncio versions use tasks.
MODULES = ["bucket", "client", "data_types", "session"]

REPLACEMENTS = {
    r"\ban ``async with": "a ``with",
    r"\b(async|await) ": "",
    r"(?<![A-Za-z])Async(?=[A-Z])": "",
    r"__a(enter|exit|iter)__": r"__\1__",
    r" \| Awaitable\[\w+\]": "",
    r"\(Exception, asyncio\.CancelledError\)": "BaseException",
}
# A lock outlives the call that took it, and a pipeline's operations can't be canceled.
UNCANCELABLE = {"Lock", "Pipeline"}

Method = list[ast.FunctionDef]
"""The overloads of a method, followed by its implementation."""


def generate(asyncio_source: str, blocking_source: str) -> str:
    """Returns the blocking module with up-to-date methods. The result isn't formatted."""
    source = _pass_cancellation(_without_async(asyncio_source))
    new_lines, lines = source.splitlines(keepends=True), blocking_source.splitlines(keepends=True)
    blocking_classes = _classes(blocking_source)
    edits: list[tuple[int, int, str]] = []
    for class_name, methods in _classes(source).items():
        if not (old_methods := blocking_classes.get(class_name)):
            continue
        end = _span(next(iter(old_methods.values())))[1]
        for name, method in methods.items():
            text = "".join(new_lines[slice(*_span(method))])
            if (old := old_methods.get(name)) is None:
                if not name.startswith("_"):
                    edits.append((end, end, f"\n{text}"))
                continue
            start, end = _span(old)
            if name == "__init__" or lines[start - 1].lstrip().startswith("# Handwritten"):
                continue
            if f"See `{class_name}.{name}`" in (ast.get_docstring(method[-1]) or ""):
                text = text.replace(_docstring(source, method), _docstring(blocking_source, old))
            edits.append((start, end, text))
    edits.sort(key=lambda edit: edit[:2])
    for start, end, text in reversed(edits):
        lines[start:end] = [text]
    return "".join(lines)


def _without_async(source: str) -> str:
    for pattern, replacement in REPLACEMENTS.items():
        source = re.sub(pattern, replacement, source)
    return source


def _pass_cancellation(source: str) -> str:
    """Adds `self._cancellation` to the calls that run steps, and to those that take the connections."""
    preceding: list[ast.expr] = []
    for call in ast.walk(ast.parse(source)):
        if not isinstance(call, ast.Call) or (function := ast.unparse(call.func)) in UNCANCELABLE:
            continue
        if function.startswith("self._connections.run"):
            preceding.append(call.args[-1])
        preceding += [argument for argument in call.args if ast.unparse(argument) == "self._connections"]
    # The columns of the syntax tree count bytes.
    lines = source.encode().splitlines(keepends=True)
    ends = [(argument.end_lineno or 0, argument.end_col_offset or 0) for argument in preceding]
    for number, column in sorted(ends, reverse=True):
        line = lines[number - 1]
        lines[number - 1] = line[:column] + b", self._cancellation" + line[column:]
    return b"".join(lines).decode()


def _classes(source: str) -> dict[str, dict[str, Method]]:
    classes: dict[str, dict[str, Method]] = {}
    for node in ast.parse(source).body:
        if isinstance(node, ast.ClassDef):
            for member in node.body:
                if isinstance(member, ast.FunctionDef):
                    classes.setdefault(node.name, {}).setdefault(member.name, []).append(member)
    return classes


def _span(method: Method) -> tuple[int, int]:
    """Returns the index of a method's first line, and of the line after its last one."""
    first = method[0].decorator_list[0] if method[0].decorator_list else method[0]
    return first.lineno - 1, method[-1].end_lineno or 0


def _docstring(source: str, method: Method) -> str:
    if ast.get_docstring(method[-1]) is None:
        raise ValueError(f"the blocking method {method[-1].name} needs a docstring")
    return ast.get_source_segment(source, method[-1].body[0]) or ""


def main() -> int:
    parser = argparse.ArgumentParser()
    parser.add_argument("--check", action="store_true", help="fail if a module is stale, and change nothing")
    check = parser.parse_args().check
    status = 0
    for module in MODULES:
        path = PACKAGE / f"{module}.py"
        old = path.read_text("utf-8")
        new = subprocess.check_output(
            [sys.executable, "-m", "ruff", "format", "--stdin-filename", path],
            input=generate((PACKAGE / f"async_{module}.py").read_text("utf-8"), old),
            encoding="utf-8",
        )
        if not check:
            path.write_text(new, "utf-8")
        elif new != old:
            print(f"{path.name} is stale. Make your change in async_{module}.py, and run run/generate.")
            print(*difflib.unified_diff(old.splitlines(), new.splitlines(), lineterm=""), sep="\n")
            status = 1
    return status


if __name__ == "__main__":
    sys.exit(main())
