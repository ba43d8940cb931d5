"""The web service of all devices. A POST to /slow/NAME takes 3 s, and one to /endless/NAME does not end. Both create the file NAME.

A GET redirects to the same path at the host of the programs.
"""

import sys
import time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path


class Handler(BaseHTTPRequestHandler):
    def do_GET(self):
        self.send_response(302)
        self.send_header("Location", f"https://updates.piko.test{self.path}")
        self.end_headers()

    def do_POST(self):
        self.rfile.read(int(self.headers.get("Content-Length", 0)))
        kind, _, name = self.path[1:].partition("/")
        if name:
            Path(sys.argv[2], name).touch()
        if kind == "slow":
            time.sleep(3)
        self.send_response(200)
        self.end_headers()
        while kind == "endless":
            self.wfile.write(b".")
            time.sleep(1)


ThreadingHTTPServer((sys.argv[1], 3000), Handler).serve_forever()
