"""Helpers that compare replies which may differ between Redis and a node. A reply is the bytes that the server sent."""


def end_of(reply, at):
    """Returns the offset just past the reply that starts at offset `at`."""
    end = reply.index(b"\r\n", at) + 2
    kind = reply[at:at + 1]
    if kind not in b"$=*~%" or reply[at + 1:at + 2] == b"-":
        return end
    n = int(reply[at + 1:end])
    if kind in b"$=":
        return end + n + 2
    for _ in range(2 * n if kind == b"%" else n):
        end = end_of(reply, end)
    return end


def header(reply):
    """Returns the first line, which holds the type and the length."""
    return reply[:reply.index(b"\r\n")]


def elements(reply):
    """Returns the replies inside an array, a set or a map. Other replies have none."""
    at, found = len(header(reply)) + 2, []
    while reply[:1] in b"*~%" and at < len(reply):
        found.append(reply[at:end_of(reply, at)])
        at += len(found[-1])
    return found


def pairs(reply):
    """Returns the elements as tuples of two. The pairs may be flat or nested."""
    flat = [inner for element in elements(reply) for inner in elements(element) or [element]]
    return list(zip(flat[::2], flat[1::2], strict=True))


def any_order(_command, redis, ours, _earlier):
    return header(redis) == header(ours) and bool(elements(redis)) and sorted(elements(redis)) == sorted(elements(ours))


def pairs_in_any_order(_command, redis, ours, _earlier):
    return header(redis) == header(ours) and bool(elements(redis)) and sorted(pairs(redis)) == sorted(pairs(ours))


def same_scores(_command, redis, ours, _earlier):
    """Compares members and their scores. Valkey writes a score with as few digits as possible."""
    theirs, mine = ([(member, float(score.split()[-1].lstrip(b","))) for member, score in pairs(reply)] for reply in (redis, ours))
    return theirs == mine
