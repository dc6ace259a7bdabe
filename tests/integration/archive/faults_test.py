"""An archive that cannot be restored is never reported as good: cold and denied objects, deletions, failing maintenance, and
the restore points that messages suggest. Real daemons use an S3 mock on loopback.

usage: faults_test.py SOURCE_DIR BUILD_DIR [CASE...]
"""

import concurrent.futures
import datetime
import hashlib
import http.server
import os
import re
import sys
import threading
import urllib.parse

sys.path.insert(0, f"{sys.argv[1]}/tests/support")
from nodes import Node, dabbawal
from processes import HOST, Processes, await_
from scenes import chosen

URL = "s3://bucket/a"
HEADER_BYTES = 128  # of a log object
TIME = r"\d{4}-\d\d-\d\dT[\d:.]+Z"


class Handler(http.server.BaseHTTPRequestHandler):
    protocol_version, disable_nagle_algorithm = "HTTP/1.1", True

    def log_message(self, *_):
        pass

    def send(self, status, body=b"", headers=()):
        self.send_response(status)
        for header in ("Content-Length", len(body)), *headers:
            self.send_header(*header)
        self.end_headers()
        self.wfile.write(body)

    def refuse(self, status, code):
        self.send(status, f"<Error><Code>{code}</Code></Error>".encode())

    def listing(self, query):
        prefix, rows = query.get("prefix", ""), {}
        for key, data in sorted(self.server.objects.copy().items()):
            if not key.startswith(prefix) or key <= query.get("start-after", ""):
                continue
            if cut := "delimiter" in query and key.find("/", len(prefix)) + 1:
                rows[key[:cut]] = f"<CommonPrefixes><Prefix>{key[:cut]}</Prefix></CommonPrefixes>"
            else:
                tier = "GLACIER" if key in self.server.cold else "STANDARD"
                rows[key] = f"<Contents><Key>{key}</Key><Size>{len(data)}</Size><StorageClass>{tier}</StorageClass></Contents>"
        self.send(200, f"<ListBucketResult><IsTruncated>false</IsTruncated>{''.join(rows.values())}</ListBucketResult>".encode())

    def serve(self):
        store, url = self.server, urllib.parse.urlsplit(self.path)
        key = urllib.parse.unquote(url.path)[len("/bucket/"):]
        body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        query = dict(urllib.parse.parse_qsl(url.query))
        store.requests.append((self.command, key or query.get("prefix", "")))
        if not key:
            return self.listing(query)
        if store.denies(self.command, key):
            return self.refuse(403, "AccessDenied")
        if self.command != "GET" and key in store.objects and store.locked(key):
            return self.refuse(403, "RetentionPolicyNotMet")
        if self.command == "DELETE":
            store.objects.pop(key, None)
            return self.send(204)
        if self.command == "PUT":
            store.objects[key] = body
            store.cold.discard(key)
            return self.send(200, headers=[("ETag", f'"{hashlib.md5(body).hexdigest()}"')])
        if (data := store.objects.get(key)) is None:
            return self.refuse(404, "NoSuchKey")
        if key in store.cold and not store.thawed:
            return self.refuse(403, "InvalidObjectState")
        first, last = map(int, self.headers["Range"].removeprefix("bytes=").split("-"))
        if not (part := data[first:last + 1]):
            return self.refuse(416, "InvalidRange")
        return self.send(206, part, [("Content-Range", f"bytes {first}-{first + len(part) - 1}/{len(data)}"), ("ETag", '"1"')])

    do_GET = do_PUT = do_DELETE = serve


class Store(http.server.ThreadingHTTPServer):
    def __init__(self):
        super().__init__((HOST, 0), Handler)
        self.objects, self.cold, self.thawed, self.requests = {}, set(), False, []
        self.denies, self.locked = lambda method, key: False, lambda key: False
        threading.Thread(target=self.serve_forever, args=(0.02,), daemon=True).start()

    def handle_error(self, *_):
        """Killed nodes reset their connections."""

    def keys(self, part):
        return sorted(key for key in self.objects.copy() if part in key)

    def delete(self, *keys):
        for key in keys:
            del self.objects[key]

    def await_checks(self, count):
        """Each check of a node begins by listing what retention has removed. Returns the requests made meanwhile."""
        def starts():
            return [i for i, (_, key) in enumerate(self.requests[begin:], begin) if key.endswith("/removed/")]

        begin = len(self.requests)
        await_("checks of the archive", lambda: len(starts()) > count)
        return self.requests[starts()[0]:starts()[count]]


class Counting(Node):
    """Commit n sets the key `last` to n."""

    lsn = 0

    def write(self):
        self.lsn += 1
        self.call("SET", "last", self.lsn)

    def archive(self, commits=1):
        """Each commit gets an object of its own."""
        for _ in range(commits):
            self.write()
            self.await_archived(self.lsn)

    def back_up(self):
        dabbawal("backup", URL, "--from", self.resp, "--max-replay", 0)


def archiving_node(processes, store):
    """Returns a node with one archived commit and a base backup of it."""
    node = Counting(processes, "n").start("--archive", URL, "--archive-interval", "20ms")
    node.archive()
    await_("the first base backup", lambda: store.keys("/base/") and not store.keys("/unfinished/"))
    return node


def log_object(store, lsn):
    [key] = [key for key in store.keys("/log/") if f"/{lsn:020}-{lsn:020}-" in key]
    return key


def await_indexed(store, lsn):
    """An index has a copy of each object's header."""
    header = store.objects[log_object(store, lsn)][:HEADER_BYTES]
    await_(f"LSN {lsn} in an index", lambda: any(header in store.objects[key] for key in store.keys("/index/")))


def remove_log(store, last):
    """What --keep does when the commits up to `last` are old enough."""
    [cluster] = {key.split("/")[1] for key in store.keys("/log/")}
    store.objects[f"a/{cluster}/removed/{1:020}-{last:020}-{2**63:016x}"] = b""
    store.delete(*(log_object(store, lsn) for lsn in range(1, last + 1)))


def restored(processes, *target):
    node = Node(processes, f"restored-{os.urandom(4).hex()}")
    dabbawal("restore", URL, node.dir, *target)
    last = int(node.start().call("GET", "last"))
    node.kill()
    return last


def suggested(processes, *target, code):
    """Restores to every point that the refusal suggests, by LSN and by time. Returns the commits: [before, after]."""
    refusal = dabbawal("restore", URL, "--dry-run", *target, code=code).strip()
    error, points = re.split(r"\. (?:Nearest restorable point before|Newest restorable point): ", refusal)
    assert "--to-" not in error, refusal
    commits = []
    for point in points.split("; after: "):
        flags, _, time = point.removesuffix(")").partition(" (")
        commits.append(None if point == "none" else restored(processes, *flags.split()))
        assert not time or restored(processes, "--to-time", time) == commits[-1], refusal
    return commits


def now():
    return datetime.datetime.now(datetime.timezone.utc).isoformat()


def a_refusal_names_the_nearest_restorable_points(processes, store):
    node, before_all = archiving_node(processes, store), "2001-01-01T00:00Z"
    node.archive(3)
    in_gap = now()
    node.archive(2)
    after_gap = now()
    node.archive()
    node.back_up()
    node.archive(2)
    node.back_up()
    await_indexed(store, 9)
    node.kill()
    store.delete(log_object(store, 4))
    assert suggested(processes, "--to-lsn", 4, code=4) == [3, 7]
    store.delete(*store.keys("/index/"))
    for target in ("--to-time", in_gap), ("--to-time", after_gap), ("--to-lsn", 6):
        assert suggested(processes, *target, code=1) == [3, 7]
    assert suggested(processes, "--to-time", before_all, code=1) == [None, 1]
    assert suggested(processes, "--to-lsn", 10, code=1) == [9, None]
    sets = sorted({key.rpartition("/")[0] for key in store.keys("/pieces/")})
    store.cold.update(store.keys(sets[1]), [log_object(store, 3)])
    assert suggested(processes, "--to-lsn", 8, code=4) == [2, 9]


def printed_times_select_their_commit(processes, store):
    node = archiving_node(processes, store)
    follower = Node(processes, "f", node).start("--apply-delay", "1h")
    await_("the follower streams", lambda: follower.status()["primary_state"] == "streaming")
    node.archive(3)
    await_("the follower has the log", lambda: follower.status()["written_lsn"] == 4)
    dumped = re.search(rf"block LSN 3\.\.3 .*? ({TIME})", dabbawal("wal", "dump", node.dir))[1]
    assert restored(processes, "--to-time", dumped) == 3
    assert dumped in dabbawal("restore", URL, "--dry-run", "--to-lsn", 3)
    dabbawal("hold", follower.resp, "--at", dumped, "--now")
    await_("the hold", lambda: follower.status()["applied_lsn"] == 3)
    assert f"has applied up to LSN 3 (committed {dumped})" in dabbawal("status", follower.resp)


def cold_objects_are_unavailable_until_a_copy_is_ready(processes, store):
    node = archiving_node(processes, store)
    node.archive(2)
    await_indexed(store, 3)  # only the listing then shows which objects are cold
    node.kill()
    remove_log(store, 1)
    for cold in store.keys("/pieces/"), [log_object(store, 2)], store.keys("/base/"):
        store.cold, store.thawed = set(cold), False
        assert re.search(r"^unreadable: .*restore-object", dabbawal("archive", "verify", URL, code=4), re.M)
        assert "unreadable: " in dabbawal("archive", "verify", URL, "--all-bytes", code=4)
        assert "newest: LSN 3" not in dabbawal("backups", URL)
        assert "restore-object" in dabbawal("restore", URL, "--dry-run", code=1 if "/base/" in cold[0] else 4)
        store.thawed = True
        assert "\nsound" in dabbawal("archive", "verify", URL) and restored(processes) == 3

    node.flags = ()
    node.start()
    for part in "/log/", "/pieces/":
        store.cold, store.thawed = set(store.keys(part)), False
        assert "no new base" not in dabbawal("backup", URL, "--from", node.resp)
        assert "no new base" in dabbawal("backup", URL, "--from", node.resp)
        assert restored(processes) == 3


def an_idle_node_replaces_a_cold_base_backup(processes, store):
    node = archiving_node(processes, store)
    store.cold.update(store.keys("/pieces/"), store.keys("/log/"))
    await_("a new base backup", lambda: len(store.keys("/base/")) == 2)
    store.await_checks(10)
    assert len(store.keys("/base/")) == 2 and not node.problems() and restored(processes) == 1


def unreadable_objects_that_are_not_needed_block_nothing(processes, store):
    node = archiving_node(processes, store)
    node.archive(2)
    await_("an index", lambda: store.keys("/index/"))
    old = {*store.keys("/base/"), *store.keys("/pieces/"), *store.keys("/index/"), *store.keys("/log/")}
    node.archive()
    node.back_up()
    node.archive()
    node.kill()
    node.flags = ()
    node.start()
    for cold in True, False:
        store.cold = old if cold else set()
        store.denies = lambda method, key, cold=cold: not cold and method == "GET" and key in old
        assert restored(processes) == 5
        dabbawal("backup", URL, "--from", node.resp)
        assert "unreadable: " in dabbawal("archive", "verify", URL, code=4)
    kept = set(store.objects)
    dabbawal("backups", URL, "--keep", "1h", code=4)
    assert kept <= set(store.objects)


def acknowledge_loss(node, store, expected):
    """A missing marker is a loss of its own, which the node may find some rounds later. It puts the marker back then."""
    await_("the loss is recorded", lambda: "archive-loss" in node.problems() and store.keys(".loss") and store.keys("dabbawal-archive"))
    assert re.search(expected, node.status()["archive"]["loss"]), node.status()["archive"]
    assert 'problem="archive-loss"} 1' in node.get("/metrics")
    store.await_checks(12)
    assert "\nlost: " in dabbawal("archive", "verify", URL, code=4) and node.problems() == {"archive-loss"}
    store.delete(*store.keys(".loss"))
    await_("the problem ends", lambda: not node.problems())
    store.await_checks(8)
    assert not node.problems() and not store.keys(".loss")


def deletions_are_reported_on_an_idle_node(processes, store):
    node = archiving_node(processes, store)
    node.archive(3)
    store.await_checks(2)
    store.delete(log_object(store, 4), *store.keys("/index/"))
    acknowledge_loss(node, store, "LSN 4 to 4 was deleted")
    assert restored(processes) == 4
    store.delete(log_object(store, 1), *store.keys("/index/"))
    acknowledge_loss(node, store, "LSN 1 to 1 was deleted")
    store.delete(store.keys("/pieces/")[0])
    acknowledge_loss(node, store, "base backup of LSN 1")
    store.objects.clear()
    acknowledge_loss(node, store, "was deleted")
    assert restored(processes) == 4 and store.keys("dabbawal-archive")


def a_loss_is_found_and_remembered_across_restarts(processes, store):
    node = archiving_node(processes, store)
    await_("an index", lambda: store.keys("/index/"))  # it is the last upload, so none arrives after the kill
    node.kill()
    store.objects.clear()
    node.start()
    await_("the loss is recorded", lambda: store.keys(".loss") and store.keys("dabbawal-archive") and "archive-loss" in node.problems())
    assert "lifecycle rules" in dabbawal("doctor", "--timeout", "20s", node.resp, code=6)
    node.kill()
    acknowledge_loss(node.start(), store, "emptied")


def retention_is_not_a_loss_and_idle_checks_are_few(processes, store):
    node = archiving_node(processes, store)
    node.archive(3)
    node.back_up()
    node.archive()
    store.await_checks(2)
    store.delete(store.keys("/base/")[0])
    remove_log(store, 3)
    store.await_checks(12)
    assert not node.problems() and not store.keys(".loss")
    requests = store.await_checks(8)
    assert len(requests) <= 8 * 5 + 2 * 5 and all(method == "GET" for method, _ in requests), requests


def interrupted_retention_in_a_write_once_bucket_is_not_a_loss(processes, store):
    store.locked = lambda key: "/unfinished/" not in key
    node = archiving_node(processes, store)
    node.archive(3)
    node.back_up()
    node.archive(2)
    store.await_checks(2)
    first, third = log_object(store, 1), log_object(store, 3)
    store.locked = lambda key: not re.search("/(log|base|pieces)/", key)
    store.denies = lambda method, key: (method, key) == ("DELETE", third) or method == "PUT" and "/removed/" in key
    dabbawal("backups", URL, "--keep", "0d", code=1)
    assert first not in store.objects and not store.keys("/removed/")
    store.await_checks(12)
    assert not store.keys(".loss") and "archive-loss" not in node.problems()
    store.denies, store.locked = lambda method, key: False, lambda key: key.endswith("dabbawal-archive")
    dabbawal("backups", URL, "--keep", "0d")
    assert not store.keys("/unfinished/removal") and "\nsound" in dabbawal("archive", "verify", URL)
    store.await_checks(8)
    assert not node.problems()
    store.delete(log_object(store, 5))
    await_("a real loss", lambda: "archive-loss" in node.problems())


def retention_keeps_a_readable_backup_while_its_replacement_is_unreadable(processes, store):
    node = Counting(processes, "n").start()
    node.write()
    node.back_up()
    older = set(store.keys("/pieces/"))
    node.write()
    node.back_up()
    newer, everything = set(store.keys("/pieces/")) - older, set(store.objects)
    store.cold = newer
    assert "restore-object" in dabbawal("backups", URL, "--keep", "0d", code=4)
    store.cold, store.denies = set(), lambda method, key: method == "GET" and key in newer  # no listing shows this
    assert "AccessDenied" in dabbawal("backups", URL, "--keep", "0d", code=4)
    denies, store.denies = store.denies, lambda method, key: False
    chunk = min(newer)
    intact, store.objects[chunk] = store.objects[chunk], bytes([store.objects[chunk][0] ^ 1]) + store.objects[chunk][1:]
    assert "is damaged" in dabbawal("backups", URL, "--keep", "0d", code=4)
    store.objects[chunk], store.denies = intact, denies
    assert set(store.objects) == everything and restored(processes, "--to-lsn", 1) == 1
    assert "unreadable: " in dabbawal("archive", "verify", URL, code=4) and "    cannot be restored: " in dabbawal("backups", URL)
    assert "no new base" not in dabbawal("backup", URL, "--from", node.resp)
    store.cold = older
    assert "removed: 2 base backups" in dabbawal("backups", URL, "--keep", "0d") and restored(processes) == 2


def failing_maintenance_is_reported_until_it_works(processes, store):
    store.denies = lambda method, key: method == "PUT" and "/pieces/" in key
    node = Counting(processes, "n").start("--archive", URL, "--archive-interval", "20ms")
    node.archive()
    await_("the problem", lambda: "archive-maintenance" in node.problems())
    for _ in range(4):  # also in the pauses between attempts
        assert "cannot make a base backup" in node.status()["archive"]["maintenance_error"]
        store.await_checks(1)
    store.denies = lambda method, key: method == "DELETE" and "/log/" in key
    await_("the base backup", lambda: not node.problems())
    await_("merging fails", lambda: node.archive() or "archive-maintenance" in node.problems())
    assert re.search("DELETE .*AccessDenied", node.status()["archive"]["maintenance_error"])
    assert 'problem="archive-maintenance"} 1' in node.get("/metrics")
    store.denies = lambda method, key: False
    await_("the problem ends", lambda: not node.problems())
    assert not store.keys(".loss")


def run(case):
    with Processes("archive-faults") as processes, Store() as store:
        for name in [n for n in os.environ if n.startswith("AWS_") or "_proxy" in n.lower()]:
            del os.environ[name]
        os.environ.update(HOME=processes.dir, AWS_ACCESS_KEY_ID="key", AWS_SECRET_ACCESS_KEY="not-a-secret",
                          AWS_ENDPOINT_URL=f"http://{HOST}:{store.server_port}")
        print(case.__name__, flush=True)
        case(processes, store)
        store.shutdown()


CASES = (deletions_are_reported_on_an_idle_node, a_refusal_names_the_nearest_restorable_points,
         failing_maintenance_is_reported_until_it_works, printed_times_select_their_commit,
         cold_objects_are_unavailable_until_a_copy_is_ready, an_idle_node_replaces_a_cold_base_backup,
         unreadable_objects_that_are_not_needed_block_nothing, a_loss_is_found_and_remembered_across_restarts,
         retention_is_not_a_loss_and_idle_checks_are_few, interrupted_retention_in_a_write_once_bucket_is_not_a_loss,
         retention_keeps_a_readable_backup_while_its_replacement_is_unreadable)

# The cases mostly wait for the node's checks, so they run side by side. Each needs its own environment.
if __name__ == "__main__":
    with concurrent.futures.ProcessPoolExecutor(4) as pool:
        list(pool.map(run, chosen(*CASES)))
