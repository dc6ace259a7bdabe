"""A real S3 server on loopback: OpenStack Swift (Debian's python3-swift) with its S3 layer, all in this process.

usage: /usr/bin/python3 swift_s3.py DIR [TLS_DIR]

Prints its port when the bucket "archive" is there, and ends with its standard input. It checks signatures, digests and
clocks. Its key is test:tester with the secret testing, its region ap-south-1; a page of a listing has at most 3 entries.
"""

import array
import logging
import logging.handlers
import os
import sys

os.environ["EVENTLET_NO_GREENDNS"] = "yes"


class ToStderr(logging.StreamHandler):
    """Swift logs to syslog, and by UDP where there is none."""

    def __init__(self, **_):
        super().__init__()
        self.setLevel(logging.ERROR)


class NoCache:
    """In place of memcached, which Swift's log-in wants and does not need."""

    def get(self, *_, **__):
        return None

    set = delete = incr = get


def configure(folder):
    from swift.common import utils

    with open(f"{folder}/swift.conf", "w") as f:
        f.write("[swift-hash]\nswift_hash_path_suffix = test\n")
    utils.ThreadSafeSysLogHandler = ToStderr
    utils.set_swift_dir(folder)
    os.makedirs(f"{folder}/disk", exist_ok=True)
    return {"swift_dir": folder, "devices": folder, "mount_check": "false", "account_autocreate": "true",
            "node_timeout": "60", "conn_timeout": "60", "container_update_timeout": "60", "fallocate_reserve": "0"}


def serve(app, tls_dir=None):
    import eventlet.wsgi
    from swift.common.utils import NullLogger
    from swift.common.wsgi import SwiftHttpProtocol

    listener = eventlet.listen(("127.0.0.1", 0))
    if tls_dir:
        listener = eventlet.wrap_ssl(listener, certfile=f"{tls_dir}/tls.crt", keyfile=f"{tls_dir}/tls.key", server_side=True)
    eventlet.spawn(eventlet.wsgi.server, listener, app, NullLogger(), protocol=SwiftHttpProtocol,
                   capitalize_response_headers=False)
    return listener.getsockname()[1]


def start(conf, tls_dir=None):
    from swift.account.server import AccountController
    from swift.common.middleware import listing_formats, tempauth
    from swift.common.middleware.s3api import s3api
    from swift.common.ring import RingData
    from swift.common.swob import Request
    from swift.container.server import ContainerController
    from swift.obj.mem_server import ObjectController  # the other one needs extended attributes
    from swift.proxy.server import Application

    for kind, server in ("account", AccountController), ("container", ContainerController), ("object", ObjectController):
        disk = {"id": 0, "region": 0, "zone": 0, "weight": 1, "ip": "127.0.0.1", "port": serve(server(conf)), "device": "disk"}
        RingData([array.array("H", [0, 0])], [disk], 31).save(f"{conf['swift_dir']}/{kind}.ring.gz")
    proxy = Application(conf)
    made = Request.blank("/v1/AUTH_test/archive", method="PUT").get_response(proxy)
    assert made.is_success, made.status
    app = tempauth.filter_factory({"user_test_tester": "testing .admin"})(proxy)
    app = s3api.filter_factory({"location": "ap-south-1", "max_bucket_listing": "3"})(app)
    app = listing_formats.filter_factory({})(app)
    return serve(lambda request, respond: app({**request, "swift.cache": NoCache()}, respond), tls_dir)


if __name__ == "__main__":
    print(start(configure(sys.argv[1]), *sys.argv[2:]), flush=True)
    from eventlet.hubs import trampoline

    trampoline(0, read=True)
    os._exit(0)
