"""A real Redis and a node side by side, and a client that returns their replies unchanged."""

import os
import shutil
import socket
import sys

from processes import HOST, PATIENCE_S, await_, free_ports


class Connection:
    def __init__(self, port, protocol):
        self.socket = socket.create_connection((HOST, port), PATIENCE_S)
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.file = self.socket.makefile("rb")
        if protocol == 3:
            self.send([[b"HELLO", b"3"]])
            self.reply()  # names the server

    def send(self, commands):
        words = []
        for command in commands:
            words.append(b"*%d\r\n" % len(command))
            words += [b"$%d\r\n%s\r\n" % (len(word), word) for word in command]
        self.socket.sendall(b"".join(words))

    def reply(self):
        """One, as it came."""
        line = self.file.readline()
        if not line.endswith(b"\r\n"):
            return line + b"(closed)"
        if line[:1] in b"$=" and line[1:2] != b"-":
            return line + self.file.read(int(line[1:]) + 2)
        if line[:1] in b"*~>%" and line[1:2] != b"-":
            count = int(line[1:]) * (2 if line[:1] == b"%" else 1)
            return line + b"".join(self.reply() for _ in range(count))
        return line

    def close(self):
        self.file.close()
        self.socket.close()


def answers(port):
    try:
        Connection(port, 3).close()
    except OSError:
        return False
    return True


def start_both(processes, build, *node_options):
    """Returns their ports, Redis's first."""
    redis_port, our_port, listen_port = free_ports(3)
    # Debian's redis-server is a link to this program, which goes by the name it is called by; its package would start a server.
    program = shutil.which("redis-server") or shutil.which("redis-check-rdb") or sys.exit("no Redis: ./dw setup full")
    link = f"{processes.dir}/redis-server"
    os.symlink(program, link)
    processes.run("redis", link, "--port", redis_port, "--bind", HOST, "--save", "", "--appendonly", "no", "--dir", processes.dir)
    processes.run("node", f"{build}/dabbawal-primary", f"--data={processes.dir}/data", f"--listen={HOST}:{listen_port}", f"--resp={HOST}:{our_port}",
                  "--durability=os", *node_options)
    for port in (redis_port, our_port):
        await_("a server", lambda port=port: answers(port))
    return redis_port, our_port
