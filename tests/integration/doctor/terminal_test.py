"""Tests dabbawal status and dabbawal top with and without a terminal."""

import fcntl
import json
import os
import pty
import re
import select
import signal
import struct
import subprocess
import sys
import termios

sys.path.insert(0, f"{sys.argv[1]}/tests/support")
from nodes import dabbawal, tool
from processes import PATIENCE_S, await_, eventually
from scenes import play, pretender, says, with_status

ENTER, LEAVE, HOME = "\033[?1049h\033[?25l", "\033[?25h\033[?1049l", "\033[H"
OUR_CODES = re.compile(r"\033\[(\?1049[hl]|\?25[hl]|[HKJ]|[013;2]+m)")


class Terminal:
    """The tool in the foreground of a terminal of its own."""

    def __init__(self, *words, **env):
        self.master, self.slave = pty.openpty()
        self.before, self.bytes = termios.tcgetattr(self.slave), b""
        self.resize(24, 100)
        self.process = subprocess.Popen(
            ["dabbawal", *map(str, words)], stdin=self.slave, stdout=self.slave, stderr=self.slave, start_new_session=True,
            env={**os.environ, "TERM": "xterm", "NO_COLOR": "", "LC_ALL": "C.UTF-8", **env}, preexec_fn=self.as_a_shell_would)

    @staticmethod
    def as_a_shell_would():
        fcntl.ioctl(0, termios.TIOCSCTTY, 0)
        for number in (signal.SIGINT, signal.SIGTSTP):
            signal.signal(number, signal.SIG_DFL)

    def __enter__(self):
        return self

    def __exit__(self, failed, *_):
        self.process.kill()
        self.process.wait()
        if failed:
            print(repr(self.text()[-3000:]))
        os.close(self.master)
        os.close(self.slave)

    def resize(self, rows, columns):
        fcntl.ioctl(self.master, termios.TIOCSWINSZ, struct.pack("HHHH", rows, columns, 0, 0))

    def text(self):
        while select.select([self.master], [], [], 0)[0]:
            self.bytes += os.read(self.master, 65536)
        return self.bytes.decode(errors="replace")

    def shows(self, pattern):
        self.text()
        self.bytes = b""
        await_(pattern, lambda: re.search(pattern, OUR_CODES.sub("", self.text())))

    def ends(self):
        await_("its end", lambda: self.text() is not None and self.process.poll() is not None)
        assert self.process.returncode == 0
        assert termios.tcgetattr(self.slave) == self.before
        return self.text()


def status_has_colour_on_a_terminal_only(node):
    node.start("--node-id", 1)
    plain = dabbawal("status", node.resp)
    assert re.match(r"(OK|WARNING|CRITICAL): ", plain) and "\033" not in plain, plain
    says(plain, f"Node {node.peer} has no followers.", f"\nprimary {node.peer}  epoch 1  mode async\n  id       1;")
    for env, coloured in (({}, True), ({"NO_COLOR": "1"}, False), ({"TERM": "dumb"}, False)):
        with Terminal("status", node.http, **env) as t:
            shown = t.ends()
            assert shown.startswith("\033[1;3") if coloured else "\033" not in shown, (env, shown)


def top_follows_the_node_and_the_window(primary, follower):
    primary.start("--node-id", 1)
    follower.start("--node-id", 2, "--name", "n2", "--primary", primary.listen)
    with Terminal("top", primary.resp, "--interval", "200ms") as t:
        await_("rates", lambda: primary.set("a", 1) and re.search(r"\ncommit +[1-9]\d* +[\d.]+ [mu]?s +<", OUR_CODES.sub("", t.text())))
        assert t.text().startswith(ENTER) and not termios.tcgetattr(t.slave)[3] & termios.ECHO
        t.shows(r"\nn2 +streaming")

        def fits(text):
            lines = OUR_CODES.sub("", text.split(HOME)[-2]).split("\r\n")
            return len(lines) == 6 and max(map(len, lines)) == 40
        t.resize(6, 40)
        eventually("a smaller screen", t.text, fits)
        t.resize(40, 100)
        follower.stop()
        t.shows("Node n2 is disconnected")
        primary.kill()
        t.shows("CRITICAL: The node has not responded")
        primary.start()
        t.shows("commits")
        os.write(t.master, b"q")
        assert t.ends().endswith(LEAVE)


def top_gives_the_terminal_back_while_a_node_hangs(node):
    with pretender(node.resp, lambda connection, _: connection.recv(1)):
        for end in (lambda t: os.write(t.master, b"\3"), lambda t: t.process.terminate()):
            with Terminal("top", node.resp) as t:
                await_("the first screen", lambda t=t: "q: quit" in t.text())
                os.write(t.master, b"\x1a")
                os.waitpid(t.process.pid, os.WUNTRACED)
                assert termios.tcgetattr(t.slave) == t.before
                t.process.send_signal(signal.SIGCONT)
                await_("its return", lambda t=t: t.text().count(ENTER) == 2)
                end(t)
                assert t.ends().endswith(LEAVE)


def no_text_of_a_node_is_a_control_code(node):
    bad = "\033]0;title\007\u009b2J\r"
    status = {"role": "primary", "node_id": "1", "region": bad, "version": bad, "mode": bad, "problems": [{"problem": bad, "why": bad}],
              "followers": [{"node_id": "2", "state": bad, "region": bad, "error": bad, "behind_text": bad}]}
    escaped = json.dumps(status).encode()
    raw = escaped.replace(json.dumps(bad).encode(), f'"{bad}"'.encode())
    for answer in (with_status(escaped), with_status(raw), lambda c, _: c.sendall(b"-ERR \033]0;title\007\r\n")):
        with pretender(node.resp, answer):
            for words in (("status",), ("status", "--json"), ("status", "--watch"), ("doctor",), ("doctor", "--json"), ("top",)):
                with Terminal(*words, node.resp) as t:
                    await_(f"the text from {words}", lambda t=t: "title" in t.text())
                    shown = OUR_CODES.sub("", t.text().replace("\033[2J", "", 1 if "--watch" in words else 0))
                    shown = re.sub(r"\033[\[?;\d]*\Z", "", shown)  # one of ours that has not come whole yet
                    assert not re.search("[\033\007\u009b]|\r[^\n]", shown), (words, shown)
    with pretender(node.resp, with_status(escaped)):
        assert json.loads(tool("status", node.resp, "--json").stdout)["verdict"]["level"] == "warning", "an older release gets one"


def top_without_a_terminal_prints_plain_screens(node):
    node.start()
    with subprocess.Popen(["dabbawal", "top", str(node.resp), "--interval", "100ms"], stdout=subprocess.PIPE, text=True) as top:
        lines = [top.stdout.readline() for _ in range(40)]
        top.terminate()
        assert top.wait(PATIENCE_S) == 0
    assert sum(line.startswith("LATENCY") for line in lines) >= 2 and "\033" not in "".join(lines), lines


play(status_has_colour_on_a_terminal_only, top_follows_the_node_and_the_window, top_gives_the_terminal_back_while_a_node_hangs,
     no_text_of_a_node_is_a_control_code, top_without_a_terminal_prints_plain_screens)
