"""backup and restore wait for an S3 store that is down, say so, and stop on Ctrl-C. Credentials come from web identity.

The store and STS are one mock on loopback.

usage: s3_outage_test.py SOURCE_DIR BUILD_DIR
"""

import http.server
import os
import signal
import subprocess
import sys
import threading
import urllib.parse

sys.path.insert(0, f"{sys.argv[1]}/tests/support")
from nodes import Node
from processes import HOST
from scenes import play

URL = "s3://bucket/pay"
TOKEN = "eyJ.a+b/c&d=.secret"
SESSION_TOKEN = "session" * 8000  # AWS promises no maximum size
ROLE = "arn:aws:iam::1:role/pay"


class Store(http.server.BaseHTTPRequestHandler):
    objects, pieces = {}, []
    piece_limit = None  # the store is down for pieces once so many were transferred

    def log_message(self, *_):
        pass

    def reply(self, status, body=b""):
        self.send_response(status)
        self.send_header("Content-Length", len(body))
        self.send_header("ETag", '"e"')
        self.end_headers()
        self.wfile.write(body)

    def body(self):
        return self.rfile.read(int(self.headers.get("Content-Length", 0)))

    def do_POST(self):
        expected = {"Action": "AssumeRoleWithWebIdentity", "Version": "2011-06-15", "RoleArn": ROLE,
                    "RoleSessionName": "dabbawal", "WebIdentityToken": TOKEN}
        form = dict(urllib.parse.parse_qsl(self.body().decode()))
        if form != expected or self.headers["Content-Type"] != "application/x-www-form-urlencoded":
            return self.reply(400)
        self.reply(200, b"<AssumeRoleWithWebIdentityResponse><AssumeRoleWithWebIdentityResult><Credentials>"
                        b"<AccessKeyId>A</AccessKeyId><SecretAccessKey>secret</SecretAccessKey><SessionToken>%s</SessionToken>"
                        b"</Credentials></AssumeRoleWithWebIdentityResult></AssumeRoleWithWebIdentityResponse>" % SESSION_TOKEN.encode())

    def listing(self, query):
        prefix, rows = query["prefix"], {}
        for key, value in self.objects.items():
            if key.startswith(prefix) and key > query.get("start-after", ""):
                cut = key.find("/", len(prefix)) + 1 if "delimiter" in query else 0
                rows[key[:cut] or key] = (f"<CommonPrefixes><Prefix>{key[:cut]}</Prefix></CommonPrefixes>" if cut else
                                          f"<Contents><Key>{key}</Key><Size>{len(value)}</Size></Contents>")
        self.reply(200, f"<ListBucketResult><IsTruncated>false</IsTruncated>{''.join(rows.values())}</ListBucketResult>".encode())

    def serve(self):
        url, body = urllib.parse.urlsplit(self.path), self.body()
        key = url.path[len("/bucket/"):]
        if self.headers["x-amz-security-token"] != SESSION_TOKEN:
            return self.reply(403)
        if "/pieces/" in key:
            if len(self.pieces) == Store.piece_limit:
                return self.reply(503)
            self.pieces.append(key)
        if not key:
            self.listing(dict(urllib.parse.parse_qsl(url.query)))
        elif self.command == "PUT":
            self.objects[key] = body
            self.reply(200)
        elif self.command == "DELETE":
            self.objects.pop(key, None)
            self.reply(204)
        elif key in self.objects:
            self.reply(200, self.objects[key])
        else:
            self.reply(404, b"<Error><Code>NoSuchKey</Code></Error>")

    do_GET = do_PUT = do_DELETE = serve


def interrupted_by_outage(processes, env, *arguments):
    """Returns the command once it has said that it is retrying."""
    Store.pieces.clear()
    Store.piece_limit = 2
    command = subprocess.Popen(["dabbawal", *arguments], env=env, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True,
                               preexec_fn=lambda: signal.signal(signal.SIGINT, signal.SIG_DFL))
    processes.running.append(command)
    lines = []
    for line in command.stdout:
        lines.append(line)
        if "retrying" in line:
            assert "answers 503" in line and "secret" not in line, line
            return command
    sys.exit(f"no retry line: {lines}")


def main(processes):
    server = http.server.HTTPServer((HOST, 0), Store)
    threading.Thread(target=server.serve_forever, daemon=True).start()
    home = processes.dir
    with open(f"{home}/token", "w") as f:
        f.write(TOKEN + "\n")
    endpoint = f"http://{HOST}:{server.server_port}"
    env = {name: value for name, value in os.environ.items() if not name.startswith(("AWS_", "DABBAWAL_S3_")) and "_proxy" not in name.lower()}
    env.update(HOME=home, AWS_ENDPOINT_URL=endpoint, AWS_ENDPOINT_URL_STS=endpoint, AWS_ROLE_ARN=ROLE, AWS_WEB_IDENTITY_TOKEN_FILE=f"{home}/token")
    node = Node(processes, "node").start()
    node.set("k", "v")

    backup = interrupted_by_outage(processes, env, "backup", URL, "--from", node.address)
    Store.piece_limit = None
    output = backup.communicate()[0]
    assert backup.returncode == 0, output
    pieces = sorted(Store.pieces)

    arguments = ("restore", URL, f"{home}/restored")
    restore = interrupted_by_outage(processes, env, *arguments)
    restore.send_signal(signal.SIGINT)
    output = restore.communicate()[0]
    assert restore.returncode == 128 + signal.SIGINT, output
    Store.piece_limit = None
    rerun = subprocess.run(["dabbawal", *arguments], env=env, capture_output=True, text=True)
    assert rerun.returncode == 0 and "reused" in rerun.stderr, rerun
    assert sorted(Store.pieces) == pieces, "each piece is downloaded once"


play(main)
