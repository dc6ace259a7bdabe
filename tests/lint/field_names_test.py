"""Finds misspelled JSON field names in the C code that reads them. Such a name would silently read as missing.

The status fields come from tests/integration/doctor/fields.txt, which integration.doctor.json compares with real output. The
findings may read only those. The CLI may also read the fields of other documents, which are found in the code that writes them.
Only names that are string literals in a call are checked.

usage: field_names_test.py SOURCE_DIR
"""
# test: computes

import pathlib
import re
import sys

SOURCE = pathlib.Path(sys.argv[1])
STATUS_ONLY = "replication/server/status/"
TOKEN = re.compile(r'''/\*.*?\*/|^\#(?:\\\n|[^\n])*|'(?:\\.|[^'\\])*'|("(?:\\.|[^"\\])*"|\w+|[(){},])''', re.S | re.M)


def parse(path):
    """Returns (path, enclosing function, its parameter names, called function, arguments) for each call. An argument is a list of tokens."""
    calls, open_calls, depth, function, previous = [], [], 0, ("", []), ""
    for token in filter(None, TOKEN.findall(path.read_text())):
        if token == "(":
            open_calls.append((previous, [[]]))
        elif token == ")":
            name, arguments = open_calls.pop()
            if depth:
                calls.append((path, *function, name, arguments))
            elif not open_calls:
                function = (name, [words[-1] if words else "" for words in arguments])
            if open_calls and not name.isidentifier():
                open_calls[-1][1][-1] += sum(arguments, [])
        elif token in "{}":
            depth += 1 if token == "{" else -1
        elif open_calls and token == ",":
            open_calls[-1][1].append([])
        elif open_calls:
            open_calls[-1][1][-1].append(token)
        previous = token
    return calls


def names_passed_to(calls, functions):
    """Returns (path, name) for each literal that reaches the second argument of these cJSON functions, also through wrappers."""
    static = {(path, name) for path, text in texts.items() for name in re.findall(r"^static [^(\n]*?(\w+)\(", text, re.M)}
    positions, found, known = {(None, name): {1} for name in functions}, set(), 0  # a static function's key has its path
    while (count := sum(map(len, positions.values()))) > known:
        known = count
        for path, caller, parameters, name, arguments in calls:
            for i in tuple(positions.get((path, name)) or positions.get((None, name), ())):
                found |= {(path, word[1:-1]) for word in arguments[i] if word[0] == '"'}
                if len(arguments[i]) == 1 and arguments[i][0] in parameters:
                    key = (path if (path, caller) in static else None, caller)
                    positions.setdefault(key, set()).add(parameters.index(arguments[i][0]))
    return found


texts = {path: path.read_text() for folder in ("cli", "server", "util") for path in (SOURCE / "replication" / folder).rglob("*.c")}
calls = [call for path, text in texts.items() if re.search("JSON|json|field_", text) for call in parse(path)]
read = names_passed_to(calls, ("cJSON_GetObjectItem", "cJSON_GetObjectItemCaseSensitive", "cJSON_HasObjectItem"))
written = names_passed_to(calls, {call[3] for call in calls if re.fullmatch(r"cJSON_Add\w+ToObject", call[3])})
released = re.findall(r"^status (\S+)", (SOURCE / "tests/integration/doctor/fields.txt").read_text(), re.M)
status = {name for field in released for name in re.findall(r"\w+", field)}
any_document = status | {name for _, name in written}
assert len(read) > 400, f"only {len(read)} names were found, so this test no longer understands the readers"
sys.exit("\n".join(sorted(f'{path}: nothing writes the field "{name}"' for path, name in read
                          if name not in (status if STATUS_ONLY in str(path) else any_document))) or 0)
