"""Finds functions of the test scripts that nothing calls, such as a scene that is missing from play().

usage: uncalled_test.py SOURCE_DIR
"""
# test: computes

import ast
import pathlib
import sys

texts = {path: path.read_text() for path in sorted(pathlib.Path(sys.argv[1], "tests").rglob("*.py"))}
scripts = {path: ast.parse(text) for path, text in texts.items() if path.name.endswith("_test.py") or "\n# test:" in text}
assert scripts, "there are no test scripts"
uncalled = []
for path, tree in scripts.items():
    used = {node.id for node in ast.walk(tree) if isinstance(node, ast.Name)}
    uncalled += [f"{path}: nothing calls {node.name}" for node in tree.body if isinstance(node, ast.FunctionDef) and node.name not in used]
sys.exit("\n".join(uncalled) or 0)
