"""Helpers for the tests of retries in linked clusters."""

import random
import uuid

import clock
from linked import back_up, deliver, exchange, link, set_up
from nodes import dabbawal, start_cluster
from processes import eventually

PENDING, UNKNOWN = "a linked cluster may have an earlier attempt", "the outcome of any earlier attempt is unknown"


def once(node, token, *command):
    return node.ask("DW.ONCE", token, *command)


def settled(node, *command):
    """Returns the reply once the node has heard from the other clusters."""
    return eventually("an answer", lambda: node.ask(*command), lambda reply: PENDING not in str(reply))


def own_token(ahead_s=0):
    """Returns a token as a UUID library makes it, without the mark of DW.TOKEN."""
    return str(uuid.UUID(int=int((clock.now() + ahead_s) * 1000) << 80 | 7 << 76 | 2 << 62 | random.getrandbits(62)))


def lose_a_write(a, b, make_token):
    """Returns the function that restores `a`, and a retry of the write that this loses."""
    link(a, b)
    a.set("count", 100)
    restore = back_up(a)
    retry = "DW.ONCE", make_token(), "DECRBY", "count", 30
    assert a.call(*retry) == 70
    deliver(a, b)
    return restore, retry


def kill_followers(a, follower, *voters):
    """Leaves `follower` with the longest log, although the links of `a` write in the background."""
    for voter in voters:
        voter.kill()
    follower.await_lsn("applied_lsn", a.set("other", 1))
    follower.kill()


def start_pair(a, follower, b, mode, *voters, flags=()):
    """Links the cluster of `a`, `follower` and the voters with the single node `b`."""
    start_cluster((a, follower, *voters), "--mode", mode, *flags)
    a.await_followers(1 + len(voters))
    a.pipeline(f"DW.MERGE NAME {a.name}", "DW.MERGE SET count counter", "DW.MERGE SET count:stock bounded")
    set_up(b, rules={"count": "counter", "count:stock": "bounded"})
    dabbawal("link", "add", a.resp, b.name, b.resp, "--prefix", "count", "--prefix", "tick")
    dabbawal("link", "add", b.resp, a.name, ",".join(node.address for node in (a, follower, *voters)), "--prefix", "count", "--prefix", "tick")
    for _ in range(2):  # the progress follows the writes
        exchange(a, b)
    follower.await_lsn("applied_lsn", a.set("count", 100))
