"""Runs bench/sizing.py with few writes and checks that its results are plausible. The only check on speed is that no reply
arrives sooner than the simulated network delay allows.

usage: sizing_test.py SOURCE_DIR BUILD_DIR
"""

import pathlib
import re
import shlex
import subprocess
import sys
import tempfile

SOURCE, BUILD = sys.argv[1:3]

page = pathlib.Path(SOURCE, "docs/operations/deploy/sizing.md").read_text()
(command,) = re.findall(r"^```sh\n(.*?)\n```", page, re.M | re.S)
command = command.replace("/path/on/the/disk/to/test", shlex.quote(tempfile.gettempdir()))
options = shlex.join(["--bin", str(pathlib.Path(BUILD).resolve()), "--scale", "0.002"])
out = subprocess.run(["sh", "-c", f"PYTHONDONTWRITEBYTECODE=1 {command} {options}"], cwd=SOURCE,
                     stdout=subprocess.PIPE, text=True, check=True).stdout
print(out)
tables = [part.splitlines() for part in out.split("\n\n") if part.startswith("|")]
space, times = ([[cell.strip() for cell in row.split("|")[1:-1]] for row in table[2:]] for table in tables)


def first(cell):
    return float(cell.split("/")[0].replace(",", ""))


assert len(space) == 9 and len(times) == 8
for value, _, _, store, log, _, sent, _, memory, _ in space:
    noise = 16 + first(value) / 2  # bytes of a write, and so MB of a million: no compression gets below
    assert all(first(cell) >= noise * 0.99 for cell in (store, log, sent)) and first(log) < 20 * noise, value
    assert first(memory) > 1
for place, mode, alone, many, rate, _ in times:
    assert first(rate) > 0
    if place != "same machine" and mode != "async":
        assert min(first(alone), first(many)) >= (70 if "applied" in mode else 35), (place, mode)

assert tables[0][0] in page, "docs/operations/deploy/sizing.md has other columns"
