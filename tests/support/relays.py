"""Relays on loopback that lose or delay part of what a node and its caller send."""

import contextlib
import socket
import threading

from processes import HOST, await_


class Relay:
    """Stands before a node's port for Redis clients, or before `port`, and can lose the replies of a connection."""

    def __init__(self, node, port=None):
        self.node, self.port, self.word, self.muted = node, port, None, None
        self.listener = socket.create_server((HOST, 0))
        self.address = f"{HOST}:{self.listener.getsockname()[1]}"
        threading.Thread(target=self.accept, daemon=True).start()

    def accept(self):
        while True:
            try:
                client = self.listener.accept()[0]
            except OSError:  # the listener was shut down
                return
            with contextlib.suppress(OSError):
                node = socket.create_connection((HOST, self.port or self.node.resp))
                for ends in ((client, node), (node, client)):
                    threading.Thread(target=self.copy, args=ends, daemon=True).start()

    def copy(self, source, target):
        with contextlib.suppress(OSError):
            while data := source.recv(1 << 20):
                self.look_for_word(source, data)
                if target is not self.muted:
                    target.sendall(self.rewrite(data, source, target))
        with contextlib.suppress(OSError):
            target.shutdown(socket.SHUT_WR)

    def rewrite(self, data, _source, _target):
        """Returns the bytes to forward. A subclass can change them."""
        return data

    def look_for_word(self, source, data):
        if self.word and self.word in data:
            self.word, self.muted = None, source

    def mute_from(self, word):
        self.word, self.muted = word, None

    def cut(self):
        self.muted.shutdown(socket.SHUT_RDWR)


class DelayingRelay(Relay):
    """After delay(word), holds back the data with that word, and all that follows it on its connection, until resume().

    The replies of a muted connection are held back in the same way."""

    def __init__(self, node, port=None):
        self.delayed, self.held, self.resumed = None, None, threading.Event()
        self.delivers = self.continues = True
        super().__init__(node, port)

    def copy(self, source, target):
        with contextlib.suppress(OSError):
            while data := source.recv(1 << 20):
                self.look_for_word(source, data)
                is_delayed = target is self.muted or (self.delayed and self.delayed in data)
                if is_delayed:
                    self.held = data
                    self.resumed.wait()
                if not is_delayed or self.delivers:
                    target.sendall(data)
                if is_delayed and not self.continues:
                    break
        with contextlib.suppress(OSError):
            target.shutdown(socket.SHUT_WR)

    def delay(self, word):
        self.delayed = word

    def await_held(self):
        return await_("the delayed data", lambda: self.held)

    def resume(self):
        self.await_held()
        self.resumed.set()

    def end_connection(self, delivers):
        """Ends the connection. If `delivers` is true, the relay sends the held data first."""
        self.delivers, self.continues = delivers, False
        self.resume()
