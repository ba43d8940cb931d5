"""A small Kubernetes API: list, watch, status patches and Events. script/check kubernetes runs the same cases against the real one."""

import copy
import json
import socket
import ssl
import threading
import time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.parse import parse_qsl, urlsplit


class KubernetesAPI:
    def __init__(self, certificate_folder):
        self.tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        self.tls.load_cert_chain(f"{certificate_folder}/cert", f"{certificate_folder}/key")
        self.changed = threading.Condition()
        self.objects = {}           # by (resource, namespace, name)
        self.history = []           # (key, type, object); the version is the position, from 1
        self.oldest = 0             # a watch from before this version has expired
        self.era = 0                # watches of an earlier era stay open and send nothing
        self.token = "first"
        self.forbidden = set()      # namespaces and resources
        self.requests = []          # (method, path, status)
        self.connections = set()
        self.port = 0
        self.start()

    def start(self):
        self.is_up = True
        if not self.port:
            self.server = Server(("127.0.0.1", 0), Handler)
            self.server.api, self.port = self, self.server.server_port
            threading.Thread(target=self.server.serve_forever, args=[0.05], daemon=True).start()

    def stop(self):
        """Cuts every connection, and each new one. It keeps the port, which another test could take."""
        with self.changed:
            self.is_up = False
            self.changed.notify_all()
        for connection in list(self.connections):
            try:
                socket.socket.shutdown(connection, socket.SHUT_RDWR)
            except OSError:
                pass

    def close(self):
        self.stop()
        self.server.shutdown()
        self.server.server_close()

    def put(self, resource, namespace, name, labels=None, annotations=None, **fields):
        """Creates an object, or replaces everything but its status and its age."""
        key = (resource, namespace, name)
        with self.changed:
            born = time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime(len(self.history)))
            old = self.objects.get(key, {"metadata": {"namespace": namespace, "name": name, "uid": born, "creationTimestamp": born}, "status": {}})
            self.store(key, old | fields | {"metadata": old["metadata"] | {"labels": labels or {}, "annotations": annotations or {}}})

    def store(self, key, value):
        value = copy.deepcopy(value)
        value["metadata"]["resourceVersion"] = str(len(self.history) + 1)
        self.history.append((key, "MODIFIED" if key in self.objects else "ADDED", value))
        self.objects[key] = value
        self.changed.notify_all()

    def delete(self, *key):
        with self.changed:
            self.store(key, self.objects[key])
            self.history[-1] = (key, "DELETED", self.objects.pop(key))

    def status(self, *key):
        return self.objects[key]["status"]

    def events(self, name):
        with self.changed:
            return sorted(one["reason"] for key, one in self.objects.items() if key[0] == "events" and one["involvedObject"]["name"] == name)

    def patch(self, key, body):
        if key not in self.objects:
            return 404
        if body["metadata"]["resourceVersion"] != self.objects[key]["metadata"]["resourceVersion"]:
            return 409
        status = body["status"]
        if "conditions" in status:
            status = {"conditions": [one for one in status["conditions"] if "$patch" not in one]}
        self.store(key, self.objects[key] | {"status": status})
        return 200


class Server(ThreadingHTTPServer):
    request_queue_size = 64

    def finish_request(self, request, address):
        if not self.api.is_up:
            return
        request.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        try:
            with self.api.tls.wrap_socket(request, server_side=True) as connection:
                self.api.connections.add(connection)
                Handler(connection, address, self)
        except OSError:
            pass


class Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"

    def log_message(self, *_):
        pass

    def answer(self, status, body=None):
        self.server.api.requests.append((self.command, self.path, status))
        data = json.dumps(body or {"kind": "Status", "code": status}).encode()
        self.wfile.write(b"HTTP/1.1 %d Status\r\nContent-Length: %d\r\n\r\n%s" % (status, len(data), data))

    def serve(self):
        api, url = self.server.api, urlsplit(self.path)
        query, words = dict(parse_qsl(url.query)), url.path.split("/")
        namespace, resource, *rest = words[words.index("namespaces") + 1:] if "namespaces" in words else (None, words[-1])
        body = json.loads(self.rfile.read(int(self.headers.get("Content-Length", 0))) or "null")
        if self.headers["Authorization"] != f"Bearer {api.token}":
            return self.answer(401)
        if {namespace, resource} & api.forbidden:
            return self.answer(403)

        def is_wanted(key):
            label = query.get("labelSelector")
            has_label = not label or key not in api.objects or label in api.objects[key]["metadata"].get("labels", {})
            return key[0] == resource and namespace in (None, key[1]) and has_label
        if "watch" in query:
            return self.watch(api, is_wanted, int(query["resourceVersion"]), time.monotonic() + int(query["timeoutSeconds"]))
        with api.changed:
            if self.command == "PATCH":
                result = [api.patch((resource, namespace, rest[0]), body)]
            elif self.command == "POST":
                key = (resource, namespace, body["metadata"]["name"])
                result = [409 if key in api.objects else 201]
                api.objects.setdefault(key, body)
            else:
                version, start = map(int, query.get("continue", f"{len(api.history)}/0").split("/"))
                then = {key: (kind, value) for key, kind, value in api.history[:version] if is_wanted(key)}
                items, end = [value for kind, value in then.values() if kind != "DELETED"], start + int(query["limit"])
                result = [200, {"metadata": {"resourceVersion": str(version), "continue": f"{version}/{end}" if end < len(items) else ""},
                                "items": items[start:end]}]
        self.answer(*result)

    do_GET = do_PATCH = do_POST = serve

    def watch(self, api, is_wanted, version, deadline):
        def send(kind, value):
            data = json.dumps({"type": kind, "object": value}).encode() + b"\n"
            self.wfile.write(b"%x\r\n%s\r\n" % (len(data), data))
        era = api.era
        api.requests.append((self.command, self.path, 200))
        self.wfile.write(b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n")
        while time.monotonic() < deadline and api.is_up:
            with api.changed:
                api.changed.wait_for(lambda: len(api.history) > version or not api.is_up, deadline - time.monotonic())
                news, is_expired, is_dropped = api.history[version:], version < api.oldest, era != api.era
            if is_dropped:
                self.close_connection = True
                return self.rfile.read()
            if is_expired:
                send("ERROR", {"kind": "Status", "code": 410, "message": "too old resource version"})
                break
            version += len(news)
            for key, kind, value in news:
                if is_wanted(key):
                    send(kind, value)
        self.wfile.write(b"0\r\n\r\n")
