"""Simulates the network between distant sites on loopback, without root.

Each server is reached through a relay port. The relay finds out which process made a connection, so one address serves
callers at all sites. Between two sites, it delays a new connection by one round trip and all data by half of one. It
limits no bandwidth and loses no single packets.

usage: wan.py ROUND_TRIP_MS PORT TARGET_PORT      runs one relay that delays all its connections
"""

import asyncio
import contextlib
import os
import selectors
import socket
import struct
import sys
import threading

HOST = "127.0.0.1"
NETLINK_SOCK_DIAG, SOCK_DIAG_BY_FAMILY, NLM_F_REQUEST = 4, 20, 1


def _socket_name(port, peer_port):
    """Returns the name under which /proc/PID/fd lists the socket of a loopback connection, or None if it is closed.

    It asks through sock_diag(7), because reading /proc/net/tcp can take longer than a round trip.
    """
    host, any_state, no_cookie = socket.inet_aton(HOST), -1, -1
    request = struct.pack("!BBxxiHH16s16sIq", socket.AF_INET, socket.IPPROTO_TCP, any_state, port, peer_port, host, host, 0, no_cookie)
    with socket.socket(socket.AF_NETLINK, socket.SOCK_DGRAM, NETLINK_SOCK_DIAG) as kernel:
        kernel.send(struct.pack("IHHII", 16 + len(request), SOCK_DIAG_BY_FAMILY, NLM_F_REQUEST, 0, 0) + request)
        reply = kernel.recv(4096)
    kind, inode = struct.unpack_from("4xH78xI", reply.ljust(88))
    return f"socket:[{inode}]" if kind == SOCK_DIAG_BY_FAMILY and inode else None


def _has_file(pid, name):
    with contextlib.suppress(OSError), os.scandir(f"/proc/{pid}/fd") as files:
        for file in files:
            with contextlib.suppress(OSError):
                if os.readlink(file.path) == name:
                    return True
    return False


class _Relay:
    def __init__(self, site, port, target):
        self.site, self.port, self.target = site, port, target
        self.server, self.silent = None, ()

    def fall_silent(self):
        """Fills the port's queue of connections and accepts none, so that the kernel drops new ones without an answer."""
        listener, filler = self.server.sockets[0].dup(), socket.socket()
        self.server.close()
        listener.listen(0)
        filler.setblocking(False)
        filler.connect_ex((HOST, self.port))
        self.server, self.silent = None, (listener, filler)


class Wan:
    """A process that was not placed at a site, such as an operator's command, is remote from all sites."""

    def __init__(self, round_trip_ms):
        self.one_way_s = round_trip_ms / 2000
        self._relays, self._sites, self._connections = {}, {}, {}
        self._lost, self._cut, self._changed = set(), set(), asyncio.Event()
        self._loop = asyncio.SelectorEventLoop(selectors.SelectSelector())  # epoll rounds each timeout up to a millisecond
        threading.Thread(target=self._loop.run_forever, daemon=True).start()

    def expose(self, site, target, port=0):
        """Makes the server at port `target` of a site reachable. Returns the relay's port."""
        relay = _Relay(site, port, target)
        self._call(self._listen, relay)
        self._relays[relay.port] = relay
        return relay.port

    def place(self, pid, site):
        self._sites = self._sites | {pid: site}

    def refuse(self, port, on=True):
        """Refuses connections to a relay port, as a running host does after the server's process has ended."""
        self._call(self._refuse, self._relays[port], on)

    def lose(self, site):
        """Nothing reaches or leaves the site any more, not even a refusal or a reset."""
        self._call(self._lose, site)

    def restore(self, site):
        """The site's hosts have restarted, so its old connections are reset and their undelivered data is gone."""
        self._call(self._restore, site)

    def cut(self, a, b, on=True):
        """Holds back all traffic between two sites. Unlike on a real network, connect() still succeeds."""
        self._call(self._cut_link, frozenset((a, b)), on)

    def _call(self, function, *args):
        async def run():
            await function(*args)
            self._changed.set()
            self._changed = asyncio.Event()

        asyncio.run_coroutine_threadsafe(run(), self._loop).result()

    async def _listen(self, relay):
        if not relay.server and not relay.silent:
            relay.server = await asyncio.start_server(lambda *streams: self._accept(relay, *streams), HOST, relay.port)
            relay.port = relay.server.sockets[0].getsockname()[1]

    async def _refuse(self, relay, on):
        if not on:
            await self._listen(relay)
        elif relay.server:
            relay.server.close()
            relay.server = None

    async def _lose(self, site):
        self._lost.add(site)
        for relay in self._relays.values():
            if relay.site == site and not relay.silent:
                await self._listen(relay)
                relay.fall_silent()

    async def _restore(self, site):
        for task, ends in self._connections.items():
            if site in ends:
                task.cancel()
        self._lost.discard(site)
        for relay in self._relays.values():
            if relay.site == site and relay.silent:
                for held in relay.silent:
                    held.close()
                relay.silent = ()
                await self._listen(relay)

    async def _cut_link(self, ends, on):
        self._cut = self._cut | {ends} if on else self._cut - {ends}

    def _delay_s(self, ends):
        return self.one_way_s if len(ends) > 1 else 0

    async def _await_link(self, ends):
        while ends & self._lost or ends in self._cut:
            await self._changed.wait()

    def _site_of(self, port, relay):
        """Raises ConnectionError if the caller has closed its socket, because its site is then unknown."""
        if not self._sites:
            return None
        name = _socket_name(port, relay.port)
        site = next((site for pid, site in self._sites.items() if _has_file(pid, name)), None)
        if site is None and not _socket_name(port, relay.port):
            raise ConnectionError
        return site

    def _accept(self, relay, reader, writer):
        task = self._loop.create_task(self._serve(relay, reader, writer))
        self._connections[task] = ()
        task.add_done_callback(self._connections.pop)

    async def _serve(self, relay, caller_in, caller_out):
        accepted = self._loop.time()
        with contextlib.suppress(OSError), contextlib.closing(caller_out):
            port = (caller_out.get_extra_info("peername") or (HOST, 0))[1]
            ends = frozenset((relay.site, self._site_of(port, relay)))
            self._connections[asyncio.current_task()] = ends
            await asyncio.sleep(accepted + 2 * self._delay_s(ends) - self._loop.time())
            await self._await_link(ends)
            if caller_out.get_extra_info("socket").getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, 1) != b"\1":
                return  # no longer established: the caller gave up before a real handshake would have finished
            server_in, server_out = await asyncio.open_connection(HOST, relay.target)
            with contextlib.closing(server_out):
                await asyncio.gather(self._carry(caller_in, server_out, ends), self._carry(server_in, caller_out, ends))

    async def _carry(self, source, sink, ends):
        in_flight = asyncio.Queue()

        async def receive():
            with contextlib.suppress(OSError):
                while data := await source.read(1 << 20):
                    in_flight.put_nowait((self._loop.time() + self._delay_s(ends), data))
                    await self._await_link(ends)
            in_flight.put_nowait((self._loop.time() + self._delay_s(ends), b""))

        receiving = asyncio.create_task(receive())
        try:
            while True:
                due, data = await in_flight.get()
                await asyncio.sleep(due - self._loop.time())
                await self._await_link(ends)
                if not data or sink.is_closing():
                    break
                sink.write(data)
        finally:
            receiving.cancel()
            sink.close()


if __name__ == "__main__":
    Wan(float(sys.argv[1])).expose("remote", int(sys.argv[3]), int(sys.argv[2]))
    threading.Event().wait()
