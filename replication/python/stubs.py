"""Makes the package's type stubs, which wheel_backend.py puts into the wheel.

A stub repeats the signatures of a module, but lists the keywords that **how or **options stands for, with their types.
A TypedDict with Unpack would need no stub, but mypy before version 1.7 does not check it.

usage: stubs.py FOLDER    copies the package with its stubs into FOLDER
"""

from __future__ import annotations

import ast
import importlib
import shutil
import sys
import types
from pathlib import Path
from typing import Any

import generate

PACKAGE = generate.HERE / "dabbawal"
HEAD = "import os\nimport typing\nfrom . import constants, records\nfrom ._marshal import Data\n"


def _load_options() -> Any:
    """Imports dabbawal._options without the package's __init__.py, which needs the library."""
    package = sys.modules["dabbawal_sources"] = types.ModuleType("dabbawal_sources")
    package.__path__ = [str(PACKAGE)]
    return importlib.import_module("dabbawal_sources._options")


class Keywords:
    def __init__(self) -> None:
        self.api, self.options = generate.Api(), _load_options()

    def type_of(self, field: generate.Declaration) -> str:
        callback = self.api.callbacks.get(field.base, field)
        if callback.parameters is not None:
            arguments = [self.api.kind(one)[1].removesuffix(" | None") for one in generate.parameters(callback.parameters)[1:]]
            arguments = [f"records.{one}" if one[0].isupper() else one for one in arguments]
            return f"typing.Callable[[{', '.join(arguments)}], object] | None"
        python = self.api.kind(field)[1]
        return {"str": "Data | os.PathLike[str] | None", "bytes": "Data"}.get(python, python)

    def of_struct(self, name: str, *omitted: str) -> dict[str, str]:
        members = generate.fields(self.api.bodies[name])
        return {one.name: self.type_of(one) for one in members if one.name not in ("reserved", *omitted)}

    def spelled(self, fields: dict[str, str], flags: dict[str, str]) -> dict[str, str]:
        """Adds the names and the values of the daemons' flags."""
        keywords = {}
        for field, python in fields.items():
            if field in self.options.WORDS:
                python += f" | typing.Literal{list(self.options.WORDS[field])}"
            python += " | str" * self.options.is_quantity(field) + " | int" * (field in self.options.ADDRESSES)
            python += " | typing.Sequence[str | int]" * (field in self.options.LISTS)
            keywords[field] = keywords[flags.get(field, field)] = python
        return keywords

    def by_annotation(self) -> dict[str, dict[str, str]]:
        fields, flags = self.of_struct("dw_options"), self.options.COORDINATOR_FLAGS
        coordinator = self.spelled(self.of_struct("dw_coordinator", "master_key", "arg"), flags)
        node = {
            **self.spelled(fields, self.options.ENGINE_FLAGS),
            **{flag: coordinator[flag] for flag in flags.values()},
            **dict.fromkeys(self.options.KEY_FLAGS.values(), "Data | os.PathLike[str] | None"),
            "coordinator": "dict[str, typing.Any] | str | typing.Sequence[str] | None",
            "master_key": "MasterKey",
        }
        only_engine = ("stay_follower", "may_follow", "may_follow_arg", "log_arg", "on_role_change_arg")
        return {
            "ReadOption": self.of_struct("dw_read_options"),
            "WriteOption": self.of_struct("dw_write_options"),
            "EngineOption": node,
            "ServerOption": {name: python for name, python in node.items() if name not in only_engine},
            "LiveOption": self.spelled({name: fields[name] for name in self.options.LIVE_OPTIONS}, self.options.ENGINE_FLAGS),
            "FeedOption": self.of_struct("dw_feed_options", "from", "read"),
            "PolicyOption": self.of_struct("dw_policy", "name_len"),
            "PromoteOption": self.of_struct("dw_promote_options"),
            "RestoreOption": self.of_struct("dw_restore_options"),
        }


class Stub(ast.NodeTransformer):
    def __init__(self, keywords: dict[str, dict[str, str]]) -> None:
        self.keywords = keywords
        self.overloaded = ""
        self.expanded = False

    def visit_FunctionDef(self, function: Any) -> Any:
        is_overload = any(ast.unparse(decorator) == "overload" for decorator in function.decorator_list)
        is_implementation = not is_overload and function.name == self.overloaded
        self.overloaded = function.name if is_overload else ""
        if is_implementation:
            return None
        arguments = function.args
        annotation = ast.unparse(arguments.kwarg.annotation) if arguments.kwarg else ""
        if annotation in self.keywords:
            named = {one.arg for one in arguments.args + arguments.kwonlyargs}
            for name, python in self.keywords[annotation].items():
                if name not in named:
                    arguments.kwonlyargs.append(ast.arg(name, ast.Name(python)))
                    arguments.kw_defaults.append(ast.Constant(...))
            # A Server also takes the flags that only daemons have.
            arguments.kwarg = ast.arg("other_flags", ast.Name("Flag")) if annotation == "ServerOption" else None
            self.expanded = True
        function.body = [ast.Expr(ast.Constant(...))]
        return function

    def visit_AsyncFunctionDef(self, function: Any) -> Any:
        return self.visit_FunctionDef(function)


def files() -> dict[str, str]:
    """Returns the name and the text of each stub."""
    keywords, stubs = Keywords().by_annotation(), {}
    for path in sorted(PACKAGE.glob("[a-z]*.py")):
        stub = Stub(keywords)
        module = stub.visit(ast.parse(path.read_text()))
        if stub.expanded:
            text = ast.unparse(module).replace("from __future__ import annotations\n", HEAD)
            stubs[f"{path.name}i"] = f"# mypy: ignore-errors\n{text}\n"
    return stubs


if __name__ == "__main__":
    folder = Path(shutil.copytree(PACKAGE, Path(sys.argv[1]) / "dabbawal"))
    for name, text in files().items():
        (folder / name).write_text(text)
