"""Tests docs/operations/backup/restoring-keys.md: restores keys into a running primary from a held follower and from an archive."""

import datetime
import os
import signal
import socketserver
import subprocess
import sys
import threading

sys.path.insert(0, f"{sys.argv[1]}/tests/support")
from nodes import dabbawal, execute
from processes import HOST, await_
from scenes import play, says

PREFIX = "pay[1]:"  # a pattern would take it for "pay1:"
FAR_MS = 4102444800000
BINARY = PREFIX.encode() + b"\0\r\n\xff"


def write_then_blunder(p):
    """Returns the last LSN before the mistake."""
    r = p.redis
    pipe = r.pipeline(transaction=False)
    for i in range(600):
        pipe.set(f"{PREFIX}{i}", i)
    pipe.set(BINARY, b"\0\r\n" * 100000).set(f"{PREFIX}empty", "").set("pay1:other", "then").execute()
    r.set(f"{PREFIX}ends", "v", pxat=FAR_MS)
    p.client(3).set(f"{PREFIX}in-3", "v")
    good = p.set(f"{PREFIX}ended", "then", "PX", 1, "NX")  # with a condition its deadline counts from its commit
    p.await_lsn("applied_lsn", good + 1)  # the primary has deleted it
    r.delete(*(f"{PREFIX}{i}" for i in range(590)), BINARY, f"{PREFIX}empty")
    p.client(3).flushdb()
    r.mset({f"{PREFIX}599": "changed", f"{PREFIX}newer": "v", f"{PREFIX}ended": "again", "pay1:other": "now"})
    r.persist(f"{PREFIX}ends")
    return good


def put_back(p, *source):
    r, command = p.redis, ("restore", *source, "--keys", PREFIX, "--into", p.resp)
    lsn = p.status()["commit_lsn"]
    says(dabbawal(*command, "--dry-run", "--delete-newer"), f'put back  "{PREFIX}0"', f'put back  (db 3) "{PREFIX}in-3"',
         f'overwrite "{PREFIX}599"', f'delete    "{PREFIX}newer"', "593 keys are missing", "9 keys already match the backup")
    assert p.status()["commit_lsn"] == lsn
    says(dabbawal(*command, "--only-missing", "--db", 0), "592 keys were missing", "2 keys have a different value")
    assert (r.get(f"{PREFIX}599"), p.client(3).dbsize()) == (b"changed", 0)
    says(dabbawal(*command), "1 keys were missing", "2 keys had a different value",
         "1 keys are not in the backup and were kept", "1 keys have expired since the backup")
    assert r.mget(f"{PREFIX}{i}" for i in range(600)) == [str(i).encode() for i in range(600)]
    assert r.mget(BINARY, f"{PREFIX}empty", f"{PREFIX}ended", "pay1:other") == [b"\0\r\n" * 100000, b"", b"again", b"now"]
    assert (r.execute_command("PEXPIRETIME", f"{PREFIX}ends"), p.client(3).get(f"{PREFIX}in-3")) == (FAR_MS, b"v")
    lsn = p.status()["commit_lsn"]
    says(dabbawal(*command, "--delete-newer"), "604 keys already match the backup", "1 keys are not in the backup and have been deleted")
    assert (p.status()["commit_lsn"], r.exists(f"{PREFIX}newer", "pay1:other")) == (lsn + 1, 1)


def from_a_held_follower(p, f):
    p.start("--mode", "sync")
    f.start("--primary", p.listen, "--apply-delay", "1h")
    await_("it streams", lambda: p.status()["takes_writes"])
    dabbawal("hold", f.resp, "--at", write_then_blunder(p), "--now")
    put_back(p, f.dir)
    says(dabbawal("restore", f.dir, "--keys", "pay*", "--into", p.resp, code=1), "not a pattern")
    says(dabbawal("restore", f.dir, "--keys", "pay", "--into", f.resp, code=1), "is not the primary")
    says(dabbawal("restore", f.dir, "--keys", "pay", code=2), "--into")
    says(dabbawal("restore", f.dir, "--keys", "pay", "--into", p.resp, "--to-lsn", 5, code=2), "only one point in time")


def from_an_archive(p):
    url, temporary = f"file://{p.dir}.archive", f"{p.dir}.temporary"
    os.mkdir(url[7:])
    os.mkdir(temporary)
    p.start("--archive", url, "--archive-interval", "20ms")
    good = write_then_blunder(p)
    p.await_archived(good + 1)
    put_back(p, url, "--to-lsn", good, "--temp", temporary)
    assert os.listdir(temporary) == []


def with_a_status_of(answer, command):
    """All that the command prints where --into names a primary that answers so to DW.STATUS."""

    class Primary(socketserver.BaseRequestHandler):
        def handle(self):
            request = self.request.recv(4096)
            self.request.sendall(b"+master\r\n" if b"ROLE" in request else b"$-1\r\n" if b"DW.SHARD" in request else answer + b"\r\n")

    with socketserver.TCPServer((HOST, 0), Primary) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        words = command[1:]
        words[words.index("--into") + 1] = server.server_address[1]
        said = dabbawal(*words, code=1)
        server.shutdown()
    return said


def from_an_archive_that_has_not_come_so_far(p):
    url = f"file://{p.dir}.archive"
    archiving = "--archive", url, "--archive-interval", "20ms"
    os.mkdir(url[7:])
    p.start(*archiving).set("balance", 100)
    p.await_archived()
    p.stop()
    p.start("--mode", "async").set("balance", 200)
    good = datetime.datetime.now(datetime.UTC) + datetime.timedelta(milliseconds=100)
    await_("that time to be over", lambda: datetime.datetime.now(datetime.UTC) > good + datetime.timedelta(milliseconds=100))
    p.redis.delete("balance")
    command = ["dabbawal", "restore", url, "--to-time", good.isoformat(timespec="milliseconds"), "--keys", "balance",
               "--only-missing", "--into", str(p.resp), "--temp", p.processes.dir]
    refused = execute(*command)
    assert refused.returncode == 1 and not p.redis.exists("balance"), refused
    says(refused.stderr, "the archive ends before --to-time", "nothing was changed", "--to-lsn")
    for answer in b"-ERR max number of clients reached", b"+{}":
        says(with_a_status_of(answer, command), "could not be asked whether it has later commits", "nothing was changed")
    says(with_a_status_of(b"-NOPERM no right", command), "the archive ends at LSN")

    with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL, text=True) as waiting:
        says(waiting.stdout.readline(), "waiting up to")
        os.rename(url[7:], f"{url[7:]}.away")  # a look that fails is no reason to begin
        said = waiting.stdout.read()
    os.rename(f"{url[7:]}.away", url[7:])
    assert waiting.returncode and "restoring all keys" not in said, said

    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as waiting:
        says(waiting.stdout.readline(), "waiting up to")
        waiting.send_signal(signal.SIGSTOP)
        try:
            p.stop()
            p.start(*archiving)
            p.await_archived()
        finally:
            waiting.send_signal(signal.SIGCONT)
        says(waiting.stdout.read(), "1 keys were missing")
    assert (waiting.returncode, p.redis.get("balance")) == (0, b"200")


play(from_a_held_follower, from_an_archive, from_an_archive_that_has_not_come_so_far)
