"""The build backend that pyproject.toml names (PEP 517). It needs no other Python package, so pip works offline.

A wheel holds the Python files, their type stubs, the compiled fast_calls.c, and one library. CMake builds the library and follows
CC, CFLAGS, CMAKE_ARGS and CMAKE_BUILD_PARALLEL_LEVEL. If DABBAWAL_PREBUILT names a library that was built from these sources, the
wheel takes that one instead.
"""

from __future__ import annotations

import base64
import hashlib
import io
import os
import re
import shlex
import subprocess
import sys
import sysconfig
import tarfile
import tempfile
import zipfile
from pathlib import Path

import stubs

HERE = Path(__file__).resolve().parent
ROOT = HERE.parents[1]
VERSION = ".".join(re.findall(r"#define DW_VERSION_\w+ (\d+)", (ROOT / "engine/include/dabbawal.h").read_text()))
NAME = f"dabbawal-{VERSION}"
METADATA = f"""Metadata-Version: 2.1
Name: dabbawal
Version: {VERSION}
Summary: An embeddable key-value store with replication and automatic failover
Requires-Python: >=3.9
Classifier: Operating System :: POSIX :: Linux
Classifier: Typing :: Typed
"""


def _run(*command: object) -> None:
    try:
        subprocess.run([str(word) for word in command], check=True)
    except (OSError, subprocess.CalledProcessError) as e:
        sys.exit(f"dabbawal could not be built: {e}\ndocs/guides/python.md lists the packages that the build needs.")


def _words(variable: str, default: str = "") -> list[str]:
    return shlex.split(os.environ.get(variable, default))


def _build_library(build: Path) -> Path:
    if prebuilt := os.environ.get("DABBAWAL_PREBUILT"):
        if not (os.path.isabs(prebuilt) and os.path.isfile(prebuilt)):
            sys.exit(f"DABBAWAL_PREBUILT must be the absolute path of a library, but it is {prebuilt}")
        return Path(prebuilt)
    settings = ["-DDW_TESTS=OFF", "-DDW_BENCHES=OFF", "-DDW_INSTALL=OFF", "-DCMAKE_SHARED_LINKER_FLAGS=-Wl,--strip-debug"]
    _run("cmake", "-S", ROOT, "-B", build, "-G", "Ninja", *settings, *_words("CMAKE_ARGS"))
    # CMake warns and leaves out libdabbawal-server if one of its dependencies is missing.
    server = "dabbawal_server" in (build / "build.ninja").read_text()
    _run("cmake", "--build", build, "--target", "dabbawal_server" if server else "dabbawal_shared")
    return build / ("libdabbawal-server.so" if server else "libdabbawal.so")


def _build_fast_calls(build: Path) -> Path:
    module = build / f"_fast_calls{sysconfig.get_config_var('EXT_SUFFIX')}"
    includes = [f"-I{ROOT}/engine/include", f"-I{sysconfig.get_path('include')}"]
    _run(*_words("CC", "cc"), "-O2", "-shared", "-fPIC", *_words("CFLAGS"), *includes, HERE / "fast_calls.c", "-o", module)
    return module


def build_wheel(wheel_directory: str, config_settings: object = None, metadata_directory: object = None) -> str:
    python = f"cp{sys.version_info.major}{sys.version_info.minor}"
    tag = f"{python}-{python}{sys.abiflags}-{re.sub(r'[-.]', '_', sysconfig.get_platform())}"
    files = {f"dabbawal/{path.name}": path.read_bytes() for path in sorted((HERE / "dabbawal").iterdir()) if path.is_file()}
    files |= {f"dabbawal/{name}": text.encode() for name, text in stubs.files().items()}
    with tempfile.TemporaryDirectory(prefix="dabbawal-wheel-") as build:
        module = _build_fast_calls(Path(build))
        files[f"dabbawal/{module.name}"] = module.read_bytes()
        files["dabbawal/libdabbawal.so"] = _build_library(Path(build)).read_bytes()
    info = f"{NAME}.dist-info"
    files[f"{info}/LICENSE"] = (ROOT / "LICENSE").read_bytes()
    files[f"{info}/METADATA"] = METADATA.encode()
    files[f"{info}/WHEEL"] = f"Wheel-Version: 1.0\nGenerator: dabbawal\nRoot-Is-Purelib: false\nTag: {tag}\n".encode()
    record = ""
    with zipfile.ZipFile(Path(wheel_directory) / f"{NAME}-{tag}.whl", "w", zipfile.ZIP_DEFLATED, compresslevel=1) as wheel:
        for name, data in files.items():
            wheel.writestr(name, data)
            record += f"{name},sha256={base64.urlsafe_b64encode(hashlib.sha256(data).digest()).decode().rstrip('=')},{len(data)}\n"
        wheel.writestr(f"{info}/RECORD", f"{record}{info}/RECORD,,\n")
    return f"{NAME}-{tag}.whl"


def build_sdist(sdist_directory: str, config_settings: object = None) -> str:
    with tarfile.open(Path(sdist_directory) / f"{NAME}.tar.gz", "w:gz", compresslevel=6) as archive:
        for name in "pyproject.toml", "CMakeLists.txt", "LICENSE", "README.md", "docs", "engine", "replication", "wal":
            archive.add(ROOT / name, f"{NAME}/{name}", filter=lambda entry: None if "__pycache__" in entry.name else entry)
        metadata = tarfile.TarInfo(f"{NAME}/PKG-INFO")
        metadata.size = len(METADATA)
        archive.addfile(metadata, io.BytesIO(METADATA.encode()))
    return f"{NAME}.tar.gz"
