"""Keeps a SQLite table in step with dabbawal's change feed. It needs Python 3.10 and redis-py, and is meant to be adapted.

    python3 feed_to_sqlite.py copy.db 127.0.0.1:6400 127.0.0.1:6401

The table `entries` has a row for each string and for each field of a hash. Other types are left out.

The position is stored in the same SQLite transaction as the changes before it. So the table always shows the state after
some commit, and the program can be killed at any time.
"""

from __future__ import annotations

import itertools
import sqlite3
import sys
import time
from typing import Any

import redis  # type: ignore[import]

SCHEMA = """
CREATE TABLE IF NOT EXISTS entries (
    db INTEGER, key BLOB, field BLOB, type TEXT, value BLOB, expires_ms INTEGER, PRIMARY KEY (db, key, field));
CREATE TABLE IF NOT EXISTS feed (id INTEGER PRIMARY KEY CHECK (id = 1), position TEXT);
"""
DELETE_KEY = "DELETE FROM entries WHERE db = ? AND key = ?"
PUT = "INSERT OR REPLACE INTO entries VALUES (?, ?, ?, ?, ?, ?)"

Change = dict[bytes, Any]


def apply(sql: sqlite3.Connection, change: Change) -> None:
    kind, expires_ms = change[b"kind"], change.get(b"expires_ms")
    key = (change.get(b"db"), change.get(b"key"))
    if kind == b"snapshot-begin":
        sql.execute("DELETE FROM entries")
    elif kind in (b"string", b"delete") or b"reset" in change:
        sql.execute(DELETE_KEY, key)
        if kind == b"string":
            sql.execute(PUT, (*key, b"", "string", change[b"value"], expires_ms))
    elif kind == b"delete-range":
        sql.execute("DELETE FROM entries WHERE db = ?1 AND key >= ?2 AND (key < ?3 OR length(?3) = 0)", (*key, change[b"value"]))
    elif kind == b"collection":
        sql.execute("UPDATE entries SET expires_ms = ?3 WHERE db = ?1 AND key = ?2 AND expires_ms IS NOT ?3", (*key, expires_ms))
    elif kind == b"element" and change[b"type"] == b"hash":
        if b"removed" in change:
            sql.execute(DELETE_KEY + " AND field = ?", (*key, change[b"field"]))
        else:
            sql.execute(PUT, (*key, change[b"field"], "hash", change[b"value"], expires_ms))


def follow(sql: sqlite3.Connection, node: redis.Redis) -> None:
    """Runs until the connection or the feed fails."""
    saved = sql.execute("SELECT position FROM feed").fetchone()
    node.execute_command("DW.FEED", "OPEN", *(("FROM", saved[0]) if saved else ("SNAPSHOT",)))
    while True:
        reply = node.execute_command("DW.FEED", "READ", "BLOCK", 1000) or []
        changes = [c if isinstance(c, dict) else dict(zip(c[::2], c[1::2], strict=True)) for c in reply]
        if any(c[b"kind"] == b"skipped" for c in changes):
            raise redis.ResponseError("BEHIND the user's key patterns have changed")
        # A reply can end in the middle of a commit, so the transaction ends at its last position.
        last = next((c for c in reversed(changes) if b"position" in c), None)
        for change in changes:
            apply(sql, change)
            if change is last:
                sql.execute("INSERT OR REPLACE INTO feed VALUES (1, ?)", (change[b"position"].decode(),))
                sql.commit()


def main(path: str, *addresses: str) -> None:
    sql = sqlite3.connect(path)
    sql.execute("PRAGMA journal_mode = WAL")  # so that readers of the table do not block this program
    sql.executescript(SCHEMA)
    for address in itertools.cycle(addresses):
        try:
            # The feed belongs to one connection, so the client must not use a pool.
            # The timeout detects a hung node. Raise it if the feed has to read a slow archive.
            with redis.Redis.from_url(f"redis://{address}", socket_timeout=10) as pool, pool.client() as node:
                follow(sql, node)
        except redis.RedisError as error:
            print(f"{address}: {error}", file=sys.stderr, flush=True)
            sql.rollback()
            if str(error).startswith(("DROPPED", "BEHIND")):  # the table cannot be brought up to date: take a new snapshot
                sql.execute("DELETE FROM feed")
                sql.commit()
            time.sleep(0.2)


if __name__ == "__main__":
    if len(sys.argv) < 3:
        sys.exit("usage: feed_to_sqlite.py FILE HOST:PORT...")
    main(*sys.argv[1:])
