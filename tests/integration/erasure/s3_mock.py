"""An S3 bucket on loopback that keeps its objects in a dictionary."""

import http.server
import os
import threading
import urllib.parse

from processes import HOST


class Bucket(http.server.BaseHTTPRequestHandler):
    objects = {}

    def log_message(self, *_):
        pass

    def reply(self, status, body=b""):
        self.send_response(status)
        self.send_header("Content-Length", len(body))
        self.send_header("ETag", '"e"')
        self.end_headers()
        self.wfile.write(body)

    def listing(self, query):
        prefix, rows = query.get("prefix", ""), {}
        for key, value in sorted(self.objects.items()):
            if key.startswith(prefix) and key > query.get("start-after", ""):
                cut = key.find("/", len(prefix)) + 1 if "delimiter" in query else 0
                rows[key[:cut] or key] = (f"<CommonPrefixes><Prefix>{key[:cut]}</Prefix></CommonPrefixes>" if cut else
                                          f"<Contents><Key>{key}</Key><Size>{len(value)}</Size></Contents>")
        self.reply(200, f"<ListBucketResult><IsTruncated>false</IsTruncated>{''.join(rows.values())}</ListBucketResult>".encode())

    def serve(self):
        url, body = urllib.parse.urlsplit(self.path), self.rfile.read(int(self.headers.get("Content-Length", 0)))
        key = url.path[len("/bucket/"):]
        if not key:
            self.listing(dict(urllib.parse.parse_qsl(url.query)))
        elif self.command == "PUT":
            taken = "If-None-Match" in self.headers and key in self.objects
            self.objects[key] = self.objects[key] if taken else body
            self.reply(412 if taken else 200)
        elif self.command == "DELETE":
            self.objects.pop(key, None)
            self.reply(204)
        elif key not in self.objects:
            self.reply(404, b"<Error><Code>NoSuchKey</Code></Error>")
        else:
            self.reply(200, self.objects[key])

    do_GET = do_PUT = do_DELETE = serve


def start_bucket():
    Bucket.objects = {}
    server = http.server.HTTPServer((HOST, 0), Bucket)
    threading.Thread(target=server.serve_forever, daemon=True).start()
    for name in [name for name in os.environ if name.startswith(("AWS_", "DABBAWAL_S3_")) or "_proxy" in name.lower()]:
        del os.environ[name]
    os.environ.update(AWS_ENDPOINT_URL=f"http://{HOST}:{server.server_port}", AWS_ACCESS_KEY_ID="id", AWS_SECRET_ACCESS_KEY="secret")
