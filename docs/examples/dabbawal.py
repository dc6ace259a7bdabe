"""Lets programs that have this folder on their path import the dabbawal package. docs/guides/python.md describes it.

It loads the installed package, or else the one in this source tree. That one needs no build step, and uses the library
that DABBAWAL_LIBRARY names or that is installed on the system.
"""

import importlib.machinery
import importlib.util
import os
import sys

_here = os.path.dirname(os.path.realpath(__file__))
for _folder in [*sys.path, os.path.join(_here, "../../replication/python")]:
    _spec = importlib.machinery.PathFinder.find_spec("dabbawal", [_folder])
    if _spec and _spec.loader and _spec.submodule_search_locations:
        sys.modules["dabbawal"] = sys.modules[__name__] = _package = importlib.util.module_from_spec(_spec)
        _spec.loader.exec_module(_package)
        break
else:
    raise ImportError("the dabbawal package was not found; install it with: pip install PATH_OF_THE_SOURCE_TREE")
