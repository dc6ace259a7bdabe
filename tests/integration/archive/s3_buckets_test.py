"""Archiving, backup, retention, restore and the removal commands in buckets that keep what is deleted: docs/operations/backup/s3-buckets.md.

usage: s3_buckets_test.py SOURCE_DIR BUILD_DIR minio|write_once

minio       a real MinIO with versioning and Object Lock, from PATH or SOURCE_DIR/build/minio/bin; skipped without one
write_once  a mock that refuses to overwrite or delete, with the error codes of GCS and R2
"""
# test: -- minio
# test: -- write_once

import base64
import hashlib
import hmac
import http.client
import http.server
import itertools
import json
import os
import re
import shutil
import sys
import threading
import time
import urllib.parse
from xml.etree import ElementTree

sys.path.insert(0, f"{sys.argv[1]}/tests/support")
from nodes import Node, dabbawal
from processes import HOST, await_, free_ports, http_ok
from scenes import SOURCE, play, skip

URL = "s3://archive/pay"
KEY, SECRET, REGION = "tester", "testing-only", "us-east-1"
ARCHIVE = ("--archive", URL, "--archive-interval", "100ms")
counter = itertools.count()


def use_store(processes, port):
    """Drops all inherited AWS, MinIO and proxy settings, so that every request goes to that port on loopback."""
    for name in [n for n in os.environ if n.startswith(("AWS_", "MINIO_")) or "_proxy" in n.lower()]:
        del os.environ[name]
    os.environ.update(HOME=processes.dir, AWS_ENDPOINT_URL=f"http://{HOST}:{port}", AWS_REGION=REGION,
                      AWS_ACCESS_KEY_ID=KEY, AWS_SECRET_ACCESS_KEY=SECRET)


class Archiving(Node):
    def write(self):
        """Commits one key, waits until it is archived if the node archives, and returns its LSN."""
        lsn = self.set(f"k{next(counter)}", os.urandom(300).hex())
        return self.await_archived(lsn) if "--archive" in self.flags else lsn

    def back_up(self):
        """Returns the LSN of a new base backup."""
        self.write()
        return int(re.search(r"LSN (\d+)", dabbawal("backup", URL, "--from", self.resp, "--max-replay", 0))[1])

    def assert_no_archive_trouble(self):
        trouble = [line for line in self.log().splitlines() if "will retry" in line or "cannot archive the log" in line]
        assert not trouble and not self.status()["archive"].get("last_error"), trouble


def restore(processes, checksum, *flags, node_flags=()):
    name = f"restored{next(counter)}"
    dabbawal("restore", URL, f"{processes.dir}/{name}", *flags)
    node = Archiving(processes, name).start(*node_flags)
    assert node.checksum() == checksum
    return node


def clusters():
    return re.findall(r"^cluster ([0-9a-f]{32})", dabbawal("backups", URL), re.M)


# ---- MinIO ----


class Minio:
    def __init__(self, processes, program):
        (self.port,) = free_ports(1)
        use_store(processes, self.port)
        os.environ.update(MINIO_ROOT_USER=KEY, MINIO_ROOT_PASSWORD=SECRET, MINIO_UPDATE="off", MINIO_BROWSER="off",
                          MINIO_CALLHOME_ENABLE="off", MINIO_CI_CD="on")
        processes.run("minio", program, "server", "--address", f"{HOST}:{self.port}", f"{processes.dir}/minio")
        await_("MinIO", lambda: http_ok(self.port, "/minio/health/cluster"))
        await_("the bucket", lambda: self.send("PUT", headers={"x-amz-bucket-object-lock-enabled": "true"})[0] == 200)
        self.ok("PUT", query={"object-lock": ""}, body=(
            b"<ObjectLockConfiguration><ObjectLockEnabled>Enabled</ObjectLockEnabled><Rule><DefaultRetention>"
            b"<Mode>COMPLIANCE</Mode><Days>1</Days></DefaultRetention></Rule></ObjectLockConfiguration>"))

    def send(self, method, key="", query=None, body=b"", headers=None):
        """Signs a request with Signature Version 4; returns its status and body."""
        now, digest = time.strftime("%Y%m%dT%H%M%SZ", time.gmtime()), hashlib.sha256(body).hexdigest()
        headers = dict(sorted({"host": f"{HOST}:{self.port}", "x-amz-date": now, "x-amz-content-sha256": digest,
                               "content-md5": base64.b64encode(hashlib.md5(body).digest()).decode(), **(headers or {})}.items()))
        path, arguments = f"/archive/{key}", urllib.parse.urlencode(sorted((query or {}).items()))
        names, scope = ";".join(headers), f"{now[:8]}/{REGION}/s3/aws4_request"
        request = "\n".join([method, path, arguments, *(f"{k}:{v}" for k, v in headers.items()), "", names, digest])
        signature = f"AWS4{SECRET}".encode()
        for part in *scope.split("/"), f"AWS4-HMAC-SHA256\n{now}\n{scope}\n{hashlib.sha256(request.encode()).hexdigest()}":
            signature = hmac.digest(signature, part.encode(), "sha256")
        headers["authorization"] = f"AWS4-HMAC-SHA256 Credential={KEY}/{scope}, SignedHeaders={names}, Signature={signature.hex()}"
        connection = http.client.HTTPConnection(HOST, self.port)
        connection.request(method, f"{path}?{arguments}", body, headers)
        answer = connection.getresponse()
        return answer.status, answer.read()

    def ok(self, *arguments, **more):
        status, body = self.send(*arguments, **more)
        assert status // 100 == 2, (arguments, status, body)
        return body

    def latest(self, kind, part=""):
        """{key: version id} of the keys containing `part` whose latest version is a `kind`: Version or DeleteMarker."""
        page = ElementTree.fromstring(self.ok("GET", query={"versions": "", "prefix": "pay/"}))
        assert page.findtext("{*}IsTruncated") == "false"
        return {e.findtext("{*}Key"): e.findtext("{*}VersionId") for e in page.findall("{*}" + kind)
                if e.findtext("{*}IsLatest") == "true" and part in e.findtext("{*}Key")}

    def chunk_of(self, lsn):
        """The key of one chunk of that base backup."""
        (manifest,) = self.latest("Version", f"/base/{lsn:020}")
        data = self.ok("GET", manifest)
        begun, node = (int.from_bytes(data[at:at + 8], "little") for at in (32, 40))
        return next(key for key in self.latest("Version", f"/pieces/{begun:016x}") if f"{node:016x}" in key)


def as_xml(value):
    if isinstance(value, dict):
        return "".join(f"<{k}>{as_xml(v)}</{k}>" for k, v in value.items())
    return json.dumps(value).strip('"')


def apply_documented_lifecycle(store):
    with open(f"{SOURCE}/docs/operations/backup/s3-buckets.md") as page:
        rules = json.loads(re.search(r"```json\n(.*?)```", page.read(), re.S)[1])["Rules"]
    xml = "".join(as_xml({"Rule": rule}) for rule in rules)
    store.ok("PUT", query={"lifecycle": ""}, body=f"<LifecycleConfiguration>{xml}</LifecycleConfiguration>".encode())


def remove_broken_backups(store, node):
    remove = ("archive", "remove-backup", URL)
    (first,) = (int(key.split("/")[-1][:20]) for key in store.latest("Version", "/base/"))
    assert "--allow-intact" in dabbawal(*remove, first, code=2)
    assert "--allow-last" in dabbawal(*remove, first, "--allow-intact", code=2)
    assert "no base backup" in dabbawal(*remove, first + 1000, code=1)
    store.ok("DELETE", store.chunk_of(first))
    assert "--allow-last" in dabbawal(*remove, first, code=2)
    assert "would be removed: 1 base backups" in dabbawal(*remove, first, "--allow-last", "--dry-run")

    # A backup with a flipped bit is broken too, and does not count as a replacement.
    flipped = node.back_up()
    chunk = store.chunk_of(flipped)
    store.ok("PUT", chunk, body=bytes(b ^ 1 for b in store.ok("GET", chunk)))
    assert "--allow-last" in dabbawal(*remove, first, code=2)
    unreadable = node.back_up()
    good = node.back_up()
    advised = re.search(r"remove-backup URL (\S+)`", dabbawal("backups", URL, "--keep", "7d", code=4))[1]
    before = store.latest("Version", "/pieces/"), store.latest("Version", "/base/")
    assert "would be removed: 1 base backups" in dabbawal(*remove, advised, "--dry-run")
    assert before == (store.latest("Version", "/pieces/"), store.latest("Version", "/base/"))
    assert "removed: 1 base backups" in dabbawal(*remove, advised)
    assert "is damaged" in dabbawal(*remove, flipped)
    assert not store.latest("Version", chunk)

    (manifest,) = store.latest("Version", f"/base/{unreadable:020}")
    store.ok("PUT", manifest, body=b"garbage")
    assert "remove-backup" in dabbawal("backups", URL, "--keep", "7d", code=4)
    dabbawal(*remove, unreadable)
    dabbawal("backup", URL, "--from", node.resp, "--max-replay", 0, "--keep", "7d")
    twins = re.findall(r"\d{20}-[0-9a-f]{32}", dabbawal(*remove, good, "--allow-intact", code=2))
    assert len(twins) == 2, twins
    dabbawal(*remove, twins[0], "--allow-intact")
    dabbawal("archive", "verify", URL, "--all-bytes")


def retire_old_cluster(processes, store, checksum):
    (old,) = clusters()
    retire = ("archive", "retire", URL, "--cluster")
    assert "32 digits" in dabbawal(*retire, old[:8], "--allow-live", "--allow-last", code=2)
    assert "--allow-live" in dabbawal(*retire, old, "--allow-last", code=2)
    assert "--allow-last" in dabbawal(*retire, old, "--allow-live", code=2)
    node = restore(processes, checksum, node_flags=ARCHIVE)
    node.back_up()
    (new,) = set(clusters()) - {old}
    assert "--allow-last" in dabbawal(*retire, new, "--allow-live", code=2)
    before = store.latest("Version", old)
    assert "would be removed" in dabbawal(*retire, old, "--allow-live", "--dry-run")
    assert store.latest("Version", old) == before
    assert "no space was freed" in dabbawal(*retire, old, "--allow-live")
    assert not store.latest("Version", old) and clusters() == [new]
    dabbawal("archive", "verify", URL, "--all-bytes")
    restore(processes, node.checksum())


def minio(processes):
    program = shutil.which("minio") or shutil.which("minio", path=f"{SOURCE}/build/minio/bin")
    if not program:
        skip("MinIO is not installed (conda-forge's minio-server)")
        return
    store = Minio(processes, program)
    apply_documented_lifecycle(store)
    node = Archiving(processes, "n1").start(*ARCHIVE)
    node.write()
    key, version = next(iter(await_("the first base backup", lambda: store.latest("Version", "/base/")).items()))
    assert store.send("DELETE", key, {"versionId": version})[0] in (400, 403), "Object Lock is not in force"
    then_lsn, then = node.write(), node.checksum()
    await_("merging", lambda: node.write() and store.latest("DeleteMarker", "/log/"))
    node.back_up()
    restore(processes, then, "--to-lsn", then_lsn).kill()
    node.write()

    said = dabbawal("backup", URL, "--from", node.resp, "--keep", "0d")
    assert "removed: 1 base backups" in said and "no space was freed" in said, said
    dabbawal("archive", "verify", URL, "--all-bytes")
    node.assert_no_archive_trouble()
    node.kill()

    # The documented recovery from delete markers, after everything was deleted.
    deleted_on_purpose = store.latest("DeleteMarker")
    for key in store.latest("Version"):
        store.ok("DELETE", key)
    dabbawal("archive", "verify", URL, code=1)
    for key, version in store.latest("DeleteMarker").items():
        if key not in deleted_on_purpose:
            store.ok("DELETE", key, {"versionId": version})
    dabbawal("archive", "verify", URL, "--all-bytes")

    node = Archiving(processes, "n1").start()  # without --archive, so that it makes no base backups of its own
    remove_broken_backups(store, node)
    now = node.checksum()
    node.kill()
    retire_old_cluster(processes, store, now)


# ---- a write-once bucket ----


class WriteOnce(http.server.BaseHTTPRequestHandler):
    """Every object is locked unless its key is in `expired`."""

    protocol_version, disable_nagle_algorithm = "HTTP/1.1", True
    objects, expired, cold, refused, lost_reply = {}, set(), set(), [], []
    codes = itertools.cycle([(403, "RetentionPolicyNotMet"), (403, "ObjectUnderActiveHold"), (409, "ObjectLockedByBucketPolicy")])

    def log_message(self, *_):
        pass

    def reply(self, status, body=b"", **headers):
        self.send_response(status)
        for name, value in {"Content-Length": len(body), "ETag": '"x"', **headers}.items():
            self.send_header(name, value)
        self.end_headers()
        self.wfile.write(body)

    def error(self, status, code):
        self.reply(status, f"<Error><Code>{code}</Code></Error>".encode())

    def listing(self, query):
        prefix, rows = query.get("prefix", ""), {}
        for key, data in sorted(self.objects.copy().items()):
            if not key.startswith(prefix) or key <= query.get("start-after", ""):
                continue
            if "delimiter" in query and (end := key.find("/", len(prefix)) + 1):
                rows[key[:end]] = as_xml({"CommonPrefixes": {"Prefix": key[:end]}})
            else:
                rows[key] = as_xml({"Contents": {"Key": key, "Size": len(data)}})
        self.reply(200, f"<ListBucketResult><IsTruncated>false</IsTruncated>{''.join(rows.values())}</ListBucketResult>".encode())

    def serve(self):
        url = urllib.parse.urlsplit(self.path)
        key, body = url.path[len("/archive/"):], self.rfile.read(int(self.headers.get("Content-Length", 0)))
        data = self.objects.get(key)
        if not key:
            self.listing(dict(urllib.parse.parse_qsl(url.query)))
        elif self.command != "GET" and data is not None and key not in self.expired:
            self.refused.append((self.command, key))
            self.error(*next(self.codes))
        elif self.command == "DELETE":
            self.objects.pop(key, None)
            self.reply(204)
        elif self.command == "PUT":
            self.objects[key] = body
            self.expired.discard(key)
            if part := next((part for part in self.lost_reply.copy() if part in key), None):
                self.lost_reply.remove(part)
                self.error(500, "InternalError")
            else:
                self.reply(200)
        elif key in self.cold:
            self.error(403, "InvalidObjectState")
        elif data is None:
            self.error(404, "NoSuchKey")
        else:
            self.reply(200, data)  # a server may ignore Range

    do_GET = do_PUT = do_DELETE = serve


def write_once(processes):
    server = http.server.ThreadingHTTPServer((HOST, 0), WriteOnce)
    server.handle_error = lambda *_: None  # nodes are killed in the middle of requests
    threading.Thread(target=server.serve_forever, daemon=True).start()
    use_store(processes, server.server_port)
    objects = WriteOnce.objects

    def keys(part):
        return {key for key in objects.copy() if part in key}

    # Each retry finds its own first attempt, which is locked by then.
    WriteOnce.lost_reply += ["/base/", "/pieces/", "/log/"]
    node = Archiving(processes, "n1").start(*ARCHIVE)
    node.write()
    await_("the first base backup", lambda: keys("/base/") and not WriteOnce.lost_reply)
    then_lsn, then = node.write(), node.checksum()
    await_("the probe", lambda: ("PUT", "pay/dabbawal-archive") in WriteOnce.refused)
    node.back_up()
    old = set(objects)
    node.back_up()
    assert len({key.split("/")[3] for key in keys("/pieces/")}) == 3, "backups share chunks"
    node.assert_no_archive_trouble()
    now = node.checksum()
    node.kill()
    (cluster,) = clusters()

    everything = set(objects)
    said = dabbawal("backups", URL, "--keep", "0d")
    assert "removed: 0 base backups (0 B), 0 log objects (0 B)" in said and "still locked" in said, said
    WriteOnce.expired |= keys("/pieces/")  # their locks expire before their manifests' locks
    dabbawal("backups", URL, "--keep", "0d")
    assert "locked" in dabbawal("archive", "remove-backup", URL, min(keys("/base/")), "--allow-intact", code=3)
    assert "still locked" in dabbawal("archive", "retire", URL, "--cluster", cluster, "--allow-live", "--allow-last", code=3)
    assert set(objects) - keys("/unfinished/removal-") == everything
    restore(processes, then, "--to-lsn", then_lsn).kill()

    WriteOnce.expired |= old
    for part in "/base/", "/pieces/":  # a backup in cold storage is not broken
        WriteOnce.cold = keys(part)
        assert "could not be checked" in dabbawal("archive", "remove-backup", URL, min(keys("/base/")), "--allow-last", code=1)
    WriteOnce.cold = set()
    log_before = keys("/log/")
    said = dabbawal("backups", URL, "--keep", "0d")
    gone = len(log_before - keys("/log/"))
    assert gone and "removed: 2 base backups" in said and f" {gone} log objects" in said, said
    objects["pay/" + "5" * 32 + "/"] = b""  # a console's marker of an empty directory is not a cluster
    dabbawal("archive", "verify", URL, "--all-bytes")
    restore(processes, now)


play(minio, write_once)
