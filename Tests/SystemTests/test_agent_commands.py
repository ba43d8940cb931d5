"""`piko agent requests`, `replay` and `password`, and `piko agent http` without a name."""

import base64
import re
import signal
import subprocess

from peer import agent as agents
from peer.http1 import Connection, request, wait_until
from programs import BIN, SLOW
from support.inspected import INSPECT, Inspector
from support.logins import WEBSOCKET


def run(*words):
    return subprocess.run([BIN / "piko", "agent", *words], capture_output=True, text=True, timeout=30 * SLOW)


def test_list_follow_and_replay(node, program, service, endpoint, host, tmp_path):
    recorder = agents.Recorder()
    agent = program("agent", "http", endpoint, service(recorder).port, "--connect.url", node.upstream_url, *INSPECT, "--inspect.password=p")
    agent.wait_log("connected")
    where = ["--inspect.addr", Inspector(agent).url, "--inspect.password=p"]
    request(node.proxy, "POST", "/hook", [("X-Old", "1")], b"a & b", host=host)
    assert re.search(r"^1 .* 200 .* POST /hook$", run("requests", "--search", "a & b", *where).stdout, re.M)
    follower = program("agent", "requests", "--follow", *where)
    wait_until(lambda: "/hook" in follower.output, 20 * SLOW, "the first line")
    (tmp_path / "body").write_text("new")
    done = run("replay", "1", "--header", "X-New: a, b", "--header", "X-Old:", "--body-file", tmp_path / "body", *where)
    assert done.returncode == 0 and "(replay of 1)" in done.stdout, done
    seen = recorder.requests[1]
    assert (seen.get("x-new"), seen.get("x-old"), seen.body) == ("a, b", None, b"new")
    wait_until(lambda: done.stdout in follower.output, 20 * SLOW, "the replay's line")
    for words, status, message in (("replay 9", 1, "no request"), ("replay 1 --header x", 2, "Name: value"), ("requests --limit x", 2, "number")):
        done = run(*words.split(), *where)
        assert done.returncode == status and message in done.stderr, done
    assert agent.stop() == 0
    assert follower.wait() == 1


def test_generated_name_is_stable_and_private(node, program, tmp_path):
    started = [
        program("agent", "http", port, "--connect.url", node.upstream_url, environment={"XDG_STATE_HOME": str(tmp_path / user)})
        for user, port in (("a", 1), ("a", 1), ("a", 2), ("b", 1))
    ]
    names = [agent.wait_log("connected")["endpoint-id"] for agent in started]
    assert names[0] == names[1] and len(set(names)) == 3 and re.fullmatch("[a-z]+-[a-z0-9]{13}", names[0])
    assert (tmp_path / "a/piko/name-seed").stat().st_mode & 0o077 == 0


def test_password_file_is_reloaded(node, program, service, endpoint, host, tmp_path):
    made = run("password", "ann")
    password = made.stderr.split()[-1]
    assert password not in made.stdout
    (tmp_path / "users").write_text(made.stdout)
    port = service(agents.demo).port
    agent = program("agent", "http", endpoint, port, "--connect.url", node.upstream_url, "--basic-auth-file", tmp_path / "users")
    agent.wait_log("connected")

    def login(text):
        return ("Authorization", "Basic " + base64.b64encode(f"ann:{text}".encode()).decode())

    def status(text):
        return request(node.proxy, host=host, headers=[login(text)]).status

    def reload(users):
        mark = agent.mark()
        (tmp_path / "users").write_text(users)
        agent.send_signal(signal.SIGHUP)
        agent.wait_log("listener ended", after=mark)

    assert (status(password), status("wrong")) == (200, 401)
    remade = run("password", "ann")
    new_password = remade.stderr.split()[-1]
    with Connection(node.proxy) as stream:
        assert stream.request("GET", "/ws", [*WEBSOCKET, login(password)], host=host).status == 101
        reload(remade.stdout)
        assert stream.ends(10 * SLOW)
    assert (status(new_password), status(password)) == (200, 401)
    reload("# nobody\n")
    assert status(new_password) == 401
