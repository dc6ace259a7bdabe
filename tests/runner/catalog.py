"""Asks ctest which tests a build has, and how to run them."""

import json
import subprocess
from pathlib import Path

DEFAULT_TIMEOUT_S = 600


class Test:
    def __init__(self, variant, entry):
        properties = {p["name"]: p["value"] for p in entry.get("properties", ())}
        self.variant, self.name, self.title = variant, entry["name"], f"{variant}/{entry['name']}"
        self.command = entry.get("command")  # None if the program is not built
        self.directory = properties.get("WORKING_DIRECTORY", f"build/{variant}")
        self.environment = dict(setting.split("=", 1) for setting in properties.get("ENVIRONMENT", ()))
        self.timeout_s = properties.get("TIMEOUT", DEFAULT_TIMEOUT_S)
        self.cost = properties.get("COST", 0)
        self.computes = "computes" in properties.get("LABELS", ())
        self.is_background = False  # the queue sets this if the test runs at the lowest priority
        self.is_deterministic = "deterministic" in properties.get("LABELS", ())
        self.is_script = "script" in properties.get("LABELS", ())
        self.locks = set(properties.get("RESOURCE_LOCK", ()))
        self.needs = {(variant, fixture) for fixture in properties.get("FIXTURES_REQUIRED", ())}
        self.provides = {(variant, fixture) for fixture in properties.get("FIXTURES_SETUP", ())}


def load_tests(variant, pattern):
    """With a pattern, ctest also returns the tests that set up what the matching ones need."""
    command = ["ctest", "--show-only=json-v1", *(["-R", pattern] if pattern else [])]
    listing = subprocess.run(command, cwd=Path("build", variant), stdout=subprocess.PIPE, check=True).stdout
    return [Test(variant, entry) for entry in json.loads(listing)["tests"]]
