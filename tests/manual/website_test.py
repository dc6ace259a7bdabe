"""Builds the manual's site, which checks its links, and uses it in Chromium.   usage: website_test.py SOURCE_DIR BUILD_DIR"""
# test: seconds=40

import functools
import http.server
import sys
import threading

sys.path.insert(0, f"{sys.argv[1]}/tests/support")
from browser import Browser
from processes import HOST, Processes, await_
from scenes import SOURCE, says

sys.path.insert(0, f"{SOURCE}/replication/manual")
from website import Path, build_site

SEARCH = """{ const box = document.querySelector('.md-search__input');
              box.focus(); box.value = 'switchover'; box.dispatchEvent(new KeyboardEvent('keyup')); }"""

with Processes("website") as processes:
    site = Path(processes.dir, "site").resolve()
    broken = build_site(site)
    assert not broken, "\n".join(broken)
    handler = functools.partial(http.server.SimpleHTTPRequestHandler, directory=site)
    with http.server.ThreadingHTTPServer((HOST, 0), handler) as server, Browser(processes.dir) as browser:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        address = f"http://{HOST}:{server.server_port}/"
        browser.screen(1400)
        browser.call("Emulation.setFocusEmulationEnabled", enabled=True)
        browser.call("Page.navigate", url=f"{address}quickstart.html")
        await_("the page", lambda: "Quick start" in browser.text("h1"))
        says(browser.text(".md-nav--primary"), "Guides", "Reference")
        # The theme queues one message while its worker loads, so an early query can replace the index.
        await_("the search index", lambda: "Type to start" in browser.text(".md-search-result__meta"))
        await_("search results", lambda: browser.value(SEARCH) and "switchover" in browser.text(".md-search-result__list"))
        assert not browser.text('.md-search-result__list a[href*="source/"]')
        assert not browser.errors and all(url.startswith((address, "data:")) for url in browser.requests), (browser.errors, browser.requests)
