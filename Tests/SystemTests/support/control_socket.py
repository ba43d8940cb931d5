"""A connection to a node's control socket, without the command line around it."""

import json
import socket

from programs import SLOW


class ControlSocket:
    def __init__(self, path):
        self.socket = socket.socket(socket.AF_UNIX)
        self.socket.settimeout(60 * SLOW)
        self.socket.connect(str(path))
        self.lines = self.socket.makefile()

    def send(self, command, **members):
        self.socket.sendall(json.dumps({"command": command, **members}).encode() + b"\n")

    def answer(self):
        return json.loads(self.lines.readline())

    def ask(self, command, **members):
        self.send(command, **members)
        return self.answer()

    def close(self):
        self.lines.close()
        self.socket.close()
