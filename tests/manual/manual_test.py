#!/usr/bin/env python3
"""Tests the help text, man pages, sample configuration file and shell completion.   usage: manual_test.py SOURCE_DIR BUILD_DIR"""

import functools
import glob
import os
import pty
import re
import select
import shutil
import subprocess
import sys
import tempfile

SOURCE, BUILD = (os.path.abspath(p) for p in sys.argv[1:3])
MANUAL = f"{BUILD}/manual"
DAEMONS = ("dabbawal-primary", "dabbawal-follower")
PATIENCE_S = 60


def run(*command, code=0, **more):
    ran = subprocess.run(command, capture_output=True, text=True, timeout=PATIENCE_S, stdin=subprocess.DEVNULL, **more)
    assert ran.returncode == code, ran
    return ran


@functools.cache
def tool(*words, code=0):
    return run(f"{BUILD}/dabbawal", *words, code=code)


def read(path):
    with open(path) as f:
        return f.read()


def options_in(text):
    """{name: it takes a value}, from the list of a --help."""
    return {name: bool(arg) for name, arg in re.findall(r"^  (--[a-z-]+)( \S+)?(?:  |$)", text, re.M)}


def titles_in(text):
    return re.findall(r"^### (.*)", text, re.M)


TITLES = titles_in(read(f"{SOURCE}/docs/reference/cli.md"))  # cli_manual_test holds it to the table
NAMES = {title.split()[0] for title in TITLES}


# ---- help --------------------------------------------------------------------------------------------------------------


def help_is_about_what_was_asked():
    overview = tool("--help").stdout
    assert overview == tool("help").stdout == tool("-h").stdout == tool(code=2).stderr
    assert len(overview.splitlines()) <= 95 and max(map(len, overview.splitlines())) <= 80, overview
    assert "dabbawal-primary  --data" in overview and "dabbawal-follower --data" in overview, overview
    entries = re.findall(r"^  (\S+)(.{0,18})  (\S.*(?:\n {21}.*)*)", overview, re.M)
    for name, *sub in map(str.split, TITLES):
        assert any(name == listed and set(sub) <= set(re.findall(r"[a-z-]+", rest + " " + text)) for listed, rest, text in entries), (name, sub)
    for title in TITLES:
        text = tool(*title.split(), "--help").stdout
        assert text.startswith(f"usage: dabbawal {title}"), text
        assert all(line.startswith(title) for line in re.findall(r"^usage: dabbawal (.*)", text, re.M)), text
    assert tool("help", "wal", "dump").stdout == tool("wal", "dump", "somewhere", "--who", "-h").stdout
    assert tool("wal", "--help").stdout.count("usage: ") == 3
    assert tool("status", "6400", "--help").stdout == tool("help", "status").stdout
    assert tool("help", "all").stdout.count("usage: ") == len(TITLES)


def a_mistyped_command_gets_a_suggestion():
    assert "did you mean 'status'?" in tool("stauts", code=2).stderr
    assert "did you mean 'switchover'?" in tool("help", "switch-over", code=2).stderr
    assert "did you mean 'wal dump'?" in tool("dump", "d", code=2).stderr
    assert "did you mean --values?" in tool("wal", "dump", "d", "--value", code=2).stderr
    assert tool("\x1b[2Jnothing", code=2).stderr == "dabbawal: unknown command '?[2Jnothing': see dabbawal --help\n"


def a_habit_from_redis_gets_advice():
    for words in ("--port", "6379"), ("start",), ("get", "k"):
        assert "dabbawal-primary  --data" in tool(*words, code=2).stderr, words
    for option in "--port", "-p", "--host":
        assert "as HOST:PORT" in tool("status", option, "x", "y", code=2).stderr, option
    for daemon in DAEMONS:
        said = run(f"{BUILD}/{daemon}", "--port", "6379", "--dir", "d", code=2).stderr
        assert "--port: use --resp PORT" in said and "--dir: use --data DIR" in said, said


def the_manual_lists_the_packages_of_all_libraries():
    if not os.path.exists("/etc/debian_version") or not read("/etc/debian_version").startswith("12."):
        print("skipped: the list of packages is for Debian 12")
        return
    listed = set(re.search(r"needs these Debian packages:\s+`(.*?)`", read(f"{SOURCE}/docs/operations/README.md"), re.S)[1].split())
    programs = [f"{BUILD}/{name}" for name in ("dabbawal", "dabbawal-router", *DAEMONS)]
    linked = set(re.findall(r"\(NEEDED\).*\[(.*)\]", run("readelf", "-d", *programs).stdout))
    ours = [f"*-linux-gnu/{name}" for name in linked if not re.match(r"ld-|lib(c|m|gcc_s|stdc\+\+|[a-z]+san)\.", name)]
    needed = set(re.findall(r"^[^:\s]+", run("dpkg", "-S", *ours).stdout, re.M))
    loaded_on_first_use = run("grep", "-rhoP", r'\.package = "\K[^"]+', "wal", "engine", "replication", "--include=*.c", cwd=SOURCE)
    assert needed | set(loaded_on_first_use.stdout.split()) <= listed, (needed - listed, loaded_on_first_use.stdout)


def all_programs_say_their_version():
    assert tool("version").stdout == tool("--version").stdout
    for program in ("dabbawal", *DAEMONS):
        said = run(f"{BUILD}/{program}", "-V").stdout
        commit = "[0-9a-f]{8,}" if os.path.exists(f"{SOURCE}/.git") else "unknown"
        assert re.fullmatch(rf"{program} \d+\.\d+\.\d+ \(commit {commit}, RocksDB \d+\.\d+\.\d+\)\n", said), said
        assert said == run(f"{BUILD}/{program}", "--version").stdout


def each_command_parses_the_options_of_its_rows_and_no_others():
    """It is given every option that any source file names, and one that none does, so it only lists its complaints."""
    sources = "".join(read(path) for path in glob.glob(f"{SOURCE}/replication/cli/**/*.[ch]", recursive=True))
    known = sorted(set(re.findall(r'"(--[a-z][a-z-]*)"', sources)) - {"--help", "--password"} | {"--no-such-option"})
    access = options_in(tool("help", "access").stdout)
    for name in NAMES:
        parsed = {}
        for title in (t for t in TITLES if t.split()[0] == name):
            said = tool(*title.split(), *(f"{o}=1" for o in known), code=2).stderr
            assert "unknown option --no-such-option" in said, said
            takes = {o: f" {o}: takes no value" not in said for o in known if f"unknown option {o}=" not in said}
            assert options_in(tool(*title.split(), "--help").stdout).items() <= takes.items(), (title, takes)
            parsed |= takes
        assert parsed == access | options_in(tool(name, "--help").stdout), (name, parsed)


# ---- man pages and sample file -----------------------------------------------------------------------------------------


def man_pages_are_clean_and_whole():
    shown = {}
    for page in ("dabbawal.1", "dabbawal.conf.5", "dabbawal-router.8", *(f"{d}.8" for d in DAEMONS)):
        path = f"{MANUAL}/{page}"
        lint = run("mandoc", "-Tlint", "-Wwarning", path)
        assert not lint.stdout + lint.stderr, lint
        groff = run("man", "--warnings", "-E", "UTF-8", "-l", path, env={**os.environ, "LC_ALL": "C.UTF-8", "MANWIDTH": "80"})
        assert not groff.stderr, groff.stderr  # as lintian asks
        shown[page] = groff.stdout
    for title in TITLES:
        assert f"dabbawal {title}" in shown["dabbawal.1"], title
    for option in options_in(tool("help", "all").stdout):
        assert re.search(rf"^ +{option}\b", shown["dabbawal.1"], re.M), option
    assert r"\t, \n" in " ".join(shown["dabbawal.1"].split())
    for daemon in ("dabbawal-router", *DAEMONS):
        for option in options_in(run(f"{BUILD}/{daemon}", "--help").stdout):
            assert re.search(rf"^ +(\S+, )?{option}\b", shown[f"{daemon}.8"], re.M), option
    for name in re.findall(r"^#([a-z-]+) =", read(f"{MANUAL}/dabbawal.conf"), re.M):
        assert re.search(rf"^ +(\S+, )?{name} = ", shown["dabbawal.conf.5"], re.M), name


def the_sample_has_every_setting_and_its_defaults_load(folder):
    sample = read(f"{MANUAL}/dabbawal.conf")
    assert all(line.startswith("#") for line in sample.splitlines() if line)
    listed = run(f"{BUILD}/dabbawal-follower", "--help").stdout
    settings = {o[2:] for o in options_in(listed)} - {"config", "from-env", "help", "version"}
    entries = {name: " ".join(text.replace("#", "").split()) for text, name in re.findall(r"((?:^# .*\n)+)#([a-z-]+) =", sample, re.M)}
    assert set(entries) == settings
    assert entries["log-level"].endswith("Can be changed while running.") and entries["data"].endswith("A change needs a restart.")
    assert "\n#retain = 1d\n" in sample and "\n#mode = async\n" in sample and "\n#insecure = no\n" in sample
    with open(f"{folder}/all.conf", "w") as f:
        f.write(re.sub(r"^#([a-z-]+ = .)", r"\1", sample, flags=re.M))
    for daemon in DAEMONS:  # all mistakes are listed at once
        said = run(f"{BUILD}/{daemon}", "--config", f"{folder}/all.conf", code=2).stderr
        assert re.findall(r"--(\S+) \S+ is missing", said) in (["data", "listen"], ["data", "primary"]) and "all.conf" not in said, said


# ---- completion --------------------------------------------------------------------------------------------------------

# What is typed, and all that is offered, in a folder that has the file "a-file" and the directory "a-dir".
TYPED = {
    "dabbawal ": NAMES | {"help"},
    "dabbawal back": {"backup", "backups"},
    "dabbawal --": {"--help", "--version"},
    "dabbawal wal ": {"verify", "dump", "repair"},
    "dabbawal help sw": {"switchover"},
    "dabbawal help archive ": {"verify", "drill", "remove-backup", "retire"},
    "dabbawal upgrade ": {"finish", "a-dir"},
    "dabbawal wal dump --": {"--from", "--values", "--who", "--help"},
    "dabbawal wal dump ": {"a-dir"},
    "dabbawal wal dump --from ": set(),
    "dabbawal wal dump --values a": {"a-dir"},
    "dabbawal load db1:6400 a": {"a-dir", "a-file"},
    "dabbawal load db1:6400 --format ": {"csv", "jsonl", "deb822", "tsv", "resp"},
    "dabbawal load db1:6400 --format=t": {"tsv"},
    "dabbawal status db1:6400 --tls-c": {"--tls-ca", "--tls-cert", "--tls-crl"},
    "dabbawal status --tls-dir ": {"a-dir"},
    "dabbawal follow db1:6400 no": {"nobody"},
    "dabbawal certs revoke ": {"node", "client"},
    "dabbawal config db1:6400 retain": {"retain", "retain-bytes"},
    "dabbawal nonsense ": set(),
    "dabbawal-primary --pri": {"--priority"},
    "dabbawal-follower --pri": {"--priority", "--primary"},
    "dabbawal-primary --mode ": {"async", "semi-sync", "sync"},
    "dabbawal-primary --insecure --data ": {"a-dir"},
    "dabbawal-primary --data=a": {"a-dir"},
    "dabbawal-follower --config ": {"a-dir", "a-file"},
    "dabbawal-router --default-read ": {"auto", "strong", "session"},
}

BASH = r"""
source /usr/share/bash-completion/bash_completion
bind 'set disable-completion off' 'set completion-query-items -1' 'set page-completions off' 'set enable-bracketed-paste off'
bind '"\C-t": insert-completions'
show() { echo "<""<$READLINE_LINE>"">"; READLINE_LINE=; }
bind -x '"\C-g": show'
"""
ZSH = r"""
fpath=($XDG_DATA_HOME/zsh $fpath); autoload -U compinit; compinit -u -D; bindkey -e
zle -C all complete-word _generic; zstyle ':completion:all:*' completer _all_matches _complete
zstyle ':completion:all:*' insert true; bindkey '^T' all
show() { print -r -- "<""<$BUFFER>"">"; BUFFER=; }; zle -N show; bindkey '^G' show
"""


def read_until(terminal, pattern):
    seen = b""
    while not (found := re.search(pattern, seen, re.S)):
        assert select.select([terminal], [], [], PATIENCE_S)[0], seen
        seen += os.read(terminal, 65536)
    assert not re.search(rb"not found|invalid|bad |error|no such", seen), seen
    return found


def on_a_terminal(command, setup, env, cwd):
    """Types each line, and a key that puts all completions in place of its last word."""
    with open(f"{env['HOME']}/setup", "w") as f:
        f.write(setup + "PS1='rea''dy '\n")
    pid, terminal = pty.fork()
    if pid == 0:
        os.chdir(cwd)
        os.execvpe(command[0], command, env)
    try:
        os.write(terminal, b"source ~/setup\n")
        read_until(terminal, rb"ready ")
        for typed in TYPED:
            os.write(terminal, typed.encode() + b"\x14\x07")
            line = read_until(terminal, rb"<<(.*?)>>")[1]
            yield typed, line.decode().split()[typed.count(" "):]
    finally:
        os.kill(pid, 9)
        os.waitpid(pid, 0)
        os.close(terminal)


def in_fish(env, cwd):
    ran = run("fish", "-c", "for line in $argv; complete -C $line; echo @; end", *TYPED, env=env, cwd=cwd)
    assert not ran.stderr, ran.stderr
    for typed, lines in zip(TYPED, ran.stdout.split("@\n")[:-1], strict=True):
        yield typed, [line.split("\t")[0] for line in lines.splitlines()]


def the_shells_complete(folder):
    """Each finds its file by itself, under the name that it is installed with."""
    cwd, share = f"{folder}/cwd", f"{folder}/share"
    for made in (f"{cwd}/a-dir", f"{share}/bash-completion/completions", f"{share}/zsh", f"{share}/fish/vendor_completions.d"):
        os.makedirs(made)
    open(f"{cwd}/a-file", "w").close()
    shutil.copy(f"{MANUAL}/_dabbawal", f"{share}/zsh")
    for program in ("dabbawal", "dabbawal-router", *DAEMONS):
        shutil.copy(f"{MANUAL}/dabbawal.bash", f"{share}/bash-completion/completions/{program}")
        shutil.copy(f"{MANUAL}/{program}.fish", f"{share}/fish/vendor_completions.d")
    env = {"PATH": f"{BUILD}:/usr/bin:/bin", "HOME": folder, "XDG_DATA_HOME": share, "XDG_DATA_DIRS": share, "TERM": "vt100", "LC_ALL": "C.UTF-8"}
    shells = {
        "bash": on_a_terminal(["bash", "--norc", "-i"], BASH, env, cwd),
        "zsh": on_a_terminal(["zsh", "-f", "-i"], ZSH, env, cwd),
        "fish": in_fish(env, cwd),
    }
    wrong = []
    for shell, answers in shells.items():
        for typed, words in answers:
            offered = {word.rstrip("/=").split("=")[-1] for word in words}
            if offered != TYPED[typed]:
                wrong.append(f"{shell}: {typed!r}: {words}")
    assert not wrong, "\n".join(wrong)


help_is_about_what_was_asked()
a_mistyped_command_gets_a_suggestion()
a_habit_from_redis_gets_advice()
the_manual_lists_the_packages_of_all_libraries()
all_programs_say_their_version()
each_command_parses_the_options_of_its_rows_and_no_others()
man_pages_are_clean_and_whole()
with tempfile.TemporaryDirectory(prefix="dw-manual-") as temporary:
    the_sample_has_every_setting_and_its_defaults_load(temporary)
    the_shells_complete(temporary)
