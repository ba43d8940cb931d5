"""Real application servers behind `piko http` with its default settings."""

import collections
import sys
from concurrent.futures import ThreadPoolExecutor

import pytest

from peer.http1 import Connection, request, wait_until
from peer.secure import connect_flags
from programs import SLOW, Program
from support.ports import free_port

DEADLINE = 60 * SLOW
WEB = "web.example.com"
APPLICATION = """
def application(environment, start_response):
    environment["wsgi.input"].read()
    start_response("200 OK", [("Content-Length", "2")])
    return [b"ok"]
"""
FORM = """
from django.conf import settings
from django.core.management import execute_from_command_line
from django.shortcuts import redirect
from django.urls import path

settings.configure(DEBUG=True, ALLOWED_HOSTS=["*"], ROOT_URLCONF=__name__, SECRET_KEY="test")
urlpatterns = [path("", lambda request: redirect("/done" + request.POST.get("name", "")))]
execute_from_command_line()
"""


@pytest.fixture
def share(new_node, program):
    servers = []

    def start(command, port, status):
        """Returns the node and the server, once GET / has this status."""
        servers.append(Program(command, "the application server"))
        node = new_node(workers=2, tls=True, arguments=["--proxy.access-log.disable"])
        node.expected_errors.append('"msg":"request')
        program("agent", "http", "web", port, *connect_flags(node.upstream), "--access-log.disable")
        wait_until(lambda: request(node.proxy, host=WEB).status == status, DEADLINE, servers[-1].tail)
        return node, servers[-1]

    yield start
    for server in servers:
        server.stop()


def post(node, count):
    with Connection(node.proxy, DEADLINE) as client:
        return [client.request("POST", host=WEB, body=b"name=" + b"x" * 500).status for _ in range(count)]


@pytest.mark.parametrize("clients", [1, 20])
def test_uwsgi_answers_every_post(share, tmp_path, clients):
    port = free_port()
    (tmp_path / "app.py").write_text(APPLICATION)
    command = ["uwsgi-core", "--plugins", "http,python3", "--http", f"127.0.0.1:{port}", "--wsgi-file", tmp_path / "app.py"]
    node, _ = share([*command, "--disable-logging", "--die-on-term"], port, 200)
    with ThreadPoolExecutor(clients) as pool:
        statuses = sum(pool.map(post, [node] * clients, [2_000 // clients] * clients), [])
    assert collections.Counter(statuses) == {200: 2_000}


def test_django_logs_no_error_after_a_forms_redirect(share, tmp_path):
    port = free_port()
    (tmp_path / "form.py").write_text(FORM)
    node, django = share([sys.executable, tmp_path / "form.py", "runserver", "--noreload", f"127.0.0.1:{port}"], port, 302)
    assert post(node, 30) == [302] * 30
    wait_until(lambda: django.log.count('"POST / ') == 30, DEADLINE, django.tail)
    assert "Traceback" not in django.log and "Broken pipe" not in django.log
