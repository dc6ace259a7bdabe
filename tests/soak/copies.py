"""Reads whole copies of a region's data: an export, and the copy that a consumer of the change feed keeps."""

import contextlib
import dataclasses
import json
import os
import subprocess
import threading
import time

from world import PRIMARY

ELEMENT_IDS = {"hash": "field", "set": "member", "zset": "member", "list": "list_position", "stream": "id"}


@dataclasses.dataclass
class Value:
    """A string has one element, whose id is None."""
    type: str
    expires_ms: int | None = None
    elements: dict = dataclasses.field(default_factory=dict)

    def normalized(self):
        """An export has no list positions."""
        return Value(self.type, self.expires_ms, dict(enumerate(v for _, v in sorted(self.elements.items()))) if self.type == "list" else
                     dict(self.elements))


def apply(data, line):
    """Applies one line of an export or a feed to a dictionary of Values."""
    action, key, kind = line.get("action", "put"), line.get("key"), line.get("type")
    if action == "snapshot-begin":
        data.clear()
    elif action == "delete":
        data.pop(key, None)
    elif kind == "string":
        data[key] = Value(kind, line.get("expires_ms"), {None: line["value"]})
    elif kind in ELEMENT_IDS:
        if key not in data or line.get("reset") or data[key].type != kind:
            data[key] = Value(kind, line.get("expires_ms"))
        elements = data[key].elements
        if action == "collection":
            data[key].expires_ms = line.get("expires_ms")
        elif action == "remove":
            elements.pop(line[ELEMENT_IDS[kind]], None)
        else:
            elements[line.get(ELEMENT_IDS[kind], len(elements))] = line.get("value", line.get("score", line.get("fields")))


def export(region):
    data = {}
    for line in region.cli("export", PRIMARY, "--strong").splitlines():
        apply(data, json.loads(line))
    return data


def differences(ours, theirs):
    keys = sorted(key for key in ours.keys() | theirs.keys() if ours.get(key) != theirs.get(key))
    return "; ".join(f"{key}: {str(ours.get(key))[-200:]} and {str(theirs.get(key))[-200:]}" for key in keys[:3])


class Consumer(threading.Thread):
    """Runs `dabbawal feed`, and starts it again at its last position whenever it exits."""

    def __init__(self, world, region):
        super().__init__(name=f"{region.name}-feed", daemon=True)
        self.world, self.region, self.lock, self.process = world, region, threading.Lock(), None
        self.data, self.position, self.dropped, self.wants_snapshot, self.ending = {}, None, [], False, False
        self.notices = []

    def run(self):
        while True:
            with self.lock, contextlib.ExitStack() as files:
                if self.ending:  # the run's directory may be gone
                    return
                log = files.enter_context(open(f"{self.world.dir}/{self.name}.log", "a"))
                log_start = log.tell()
                start = ["--from", self.position] if self.position and not self.wants_snapshot else ["--snapshot"]
                self.wants_snapshot, self.position = False, None if "--snapshot" in start else self.position
                self.process = subprocess.Popen(["dabbawal", "feed", self.region.addresses, "--consumer", "feed", *start], stdout=subprocess.PIPE,
                                                stderr=log, env={**os.environ, "DABBAWAL_TLS_DIR": f"{self.region.certs}/client-feed"})
            with self.process:
                for text in self.process.stdout:
                    if text.endswith(b"\n"):
                        self.take(json.loads(text))
            with self.lock, open(f"{self.world.dir}/{self.name}.log", "rb") as log:
                log.seek(log_start)  # an erasure does not wait for a consumer that has exceeded its limit
                self.wants_snapshot |= self.process.returncode == 1 and b"was erased since" in log.read()
            time.sleep(1.5)

    def take(self, line):
        with self.lock:
            apply(self.data, line)
            if line["action"] == "dropped":
                self.dropped.append(line)
            if line["action"] in ("failover", "skipped"):
                self.notices.append(line)
            self.position = None if line["action"] in ("dropped", "snapshot-begin") else line.get("position", self.position)

    def copy(self):
        with self.lock:
            return {key: value.normalized() for key, value in self.data.items()}

    def restart(self, snapshot=False, ending=False):
        with self.lock:
            self.wants_snapshot, self.ending = self.wants_snapshot or snapshot, ending
            if self.process:
                self.process.kill()
