"""The Python client as users install it, with a new Django project. `script/check python` prepares the tools."""

import os
import re
import socket
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from urllib.parse import urlsplit

import pytest

from peer.http1 import request
from programs import ROOT, Program
from support import python_client
from support.ports import free_port
from support.python_client import PythonLaptop

cluster = python_client.cluster
TOOLS = Path(os.environ["PIKO_PYTHON_TOOLS"])
[WHEEL] = (TOOLS / "files").glob("*.whl")
PASSWORD = ("Authorization", "Basic YTpi")
LIBRARY_EXAMPLE = """
import os, socket, struct, threading, piko
listening = socket.create_server(("127.0.0.1", 0))
data = os.urandom(2_000_000)
with piko.share(listening.getsockname()[1], protocol="tcp") as share, piko.connect(share.name) as client:
    with listening.accept()[0] as service:
        threading.Thread(target=lambda: (client.sendall(data), client.shutdown(socket.SHUT_WR))).start()
        assert service.makefile("rb").read() == data
        service.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("HH" if os.name == "nt" else "ii", 1, 0))
    try:
        print(client.recv(1))
    except ConnectionError:
        print("reset")
"""
UPLOAD_EXAMPLE = """
import sys, piko
with piko.connect(sys.argv[1]) as connection:
    connection.sendall(bytes(5_000_000))
"""


@pytest.fixture(scope="module")
def django(tmp_path_factory):
    folder = tmp_path_factory.mktemp("django")
    port = free_port()
    subprocess.run([sys.executable, "-m", "django", "startproject", "shop", folder], check=True)
    subprocess.run([sys.executable, folder / "manage.py", "migrate"], check=True)
    server = Program([sys.executable, folder / "manage.py", "runserver", "--noreload", port])
    yield port
    server.kill()


def installed(home, python, source):
    folder = home / "environment"
    subprocess.run([python, "-m", "venv", folder], check=True)
    subprocess.run([folder / "bin/pip", "install", "--quiet", source], check=True)
    return PythonLaptop(home, [folder / "bin/piko-py"], PYTHONPATH=""), [folder / "bin/python"]


def wheel_on_oldest_python(home):
    return installed(home, TOOLS / "oldest/bin/python", WHEEL)


def git_on_newest_python(home):
    return installed(home, TOOLS / "newest/bin/python", f"git+file://{ROOT}#subdirectory=clients/python")


def zipapp_on_windows(home):
    # Under Wine, Python does not start if its output is a Linux file.
    python = ["bash", "-c", 'exec wine "$0" "$@" > >(cat)', TOOLS / "windows/python.exe"]
    zipapp = f"Z:{TOOLS}/files/piko.pyz"
    return PythonLaptop(home, [*python, zipapp], PYTHONPATH=zipapp, WINEPATH=f"Z:{TOOLS}/windows/Library/bin"), python


@pytest.mark.parametrize("install", [wheel_on_oldest_python, git_on_newest_python, zipapp_on_windows])
def test_an_invite_shares_django_through_another_node(install, cluster, django, tmp_path):
    laptop, python = install(tmp_path)
    node = cluster.other
    with laptop:
        assert "certifi" in laptop.run("login", cluster.url, "--token", cluster.invite).stderr
        laptop.log_in(cluster)
        share = laptop.start("http", django, "--host-header", "rewrite", "--basic-auth", "a:b")
        host = urlsplit(share.output.strip()).hostname
        node.wait_status(host, 401)
        assert b"The install worked" in node.get(host, headers=[PASSWORD]).body
        assert host in laptop.succeeds("status")

        assert cluster.nodes[0].run("upgrade").returncode == 0
        form = node.get(host, "/admin/login/", headers=[PASSWORD])
        token = re.search(r"csrftoken=(\w+)", form.get("set-cookie"))[1]
        for origin, status in (f"https://{host}", 200), ("https://example.com", 403):
            headers = [PASSWORD, ("Origin", origin), ("Cookie", f"csrftoken={token}"), ("X-CSRFToken", token)]
            assert node.get(host, "/admin/login/", method="POST", headers=headers, body=b"x").status == status

        laptop.start("tcp", f"ada-{share.pid}", django)
        port = int(laptop.start("connect", f"ada-{share.pid}", 0).output.rpartition(":")[2])
        assert request(("127.0.0.1", port), host="localhost").status == 200
        assert "200 OK" in laptop.succeeds("connect", f"ada-{share.pid}", "--stdio", stdin="GET / HTTP/1.0\r\nHost: localhost\r\n\r\n")
        assert laptop.succeeds("-c", LIBRARY_EXAMPLE, command=python).strip() == "reset"
        with socket.create_server(("127.0.0.1", 0)) as sink, ThreadPoolExecutor() as pool:
            sink.settimeout(60)
            laptop.start("tcp", f"ada-sink{share.pid}", sink.getsockname()[1])
            upload = pool.submit(laptop.succeeds, "-c", UPLOAD_EXAMPLE, f"ada-sink{share.pid}", command=python)
            with sink.accept()[0] as service:
                assert len(service.makefile("rb").read()) == 5_000_000
                upload.result()
        assert "Removed" in laptop.succeeds("logout")
        assert "Traceback" not in share.log, share.tail()
