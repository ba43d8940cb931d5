"""The site of application.py on Python's http.server, which leaves unread bodies on the connection, or on Django's development server."""

import argparse
import http.server
import ssl
import threading

from application import answer, events, reads_body, wsgi


class Handler(http.server.BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    def do_POST(self):
        if reads_body(self.path):
            self.rfile.read(int(self.headers.get("Content-Length", 0)))
        status, fields = answer(self.path)
        self.send_response(status)
        for field in fields:
            self.send_header(*field)
        if self.path == "/events":
            self.send_header("Connection", "close")
        self.end_headers()
        for piece in events() if self.path == "/events" else [b"ok"] * (status != 204):
            self.wfile.write(piece)

    do_GET = do_OPTIONS = do_POST

    def log_message(self, *_):
        pass


class Server(http.server.ThreadingHTTPServer):
    """It closes the connections for which it has no socket, as a small device does."""

    request_queue_size = 128

    def __init__(self, port, sockets, tls):
        super().__init__(("0.0.0.0", port), Handler)
        self.sockets, self.tls = threading.Semaphore(sockets), tls

    def verify_request(self, *_):
        return self.sockets.acquire(blocking=False)

    def finish_request(self, request, address):
        try:
            if self.tls:
                request = self.tls.wrap_socket(request, server_side=True)
            super().finish_request(request, address)
        except OSError:
            pass
        finally:
            self.sockets.release()
            self.shutdown_request(request)


def run_django(port):
    """This is what `manage.py runserver` calls."""
    from django.conf import settings
    from django.core.servers import basehttp

    settings.configure()
    basehttp.logger.disabled = True
    basehttp.run("0.0.0.0", port, wsgi, threading=True)


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("port", type=int)
    parser.add_argument("--django", action="store_true")
    parser.add_argument("--sockets", type=int, default=10_000)
    parser.add_argument("--keys", metavar="FOLDER", help="speak TLS with the files cert and key")
    options = parser.parse_args()
    if options.django:
        return run_django(options.port)
    tls = None
    if options.keys:
        tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        tls.load_cert_chain(f"{options.keys}/cert", f"{options.keys}/key")
    return Server(options.port, options.sockets, tls).serve_forever()


if __name__ == "__main__":
    main()
