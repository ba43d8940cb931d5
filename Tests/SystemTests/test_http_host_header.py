"""`host_header`: what a service gets as Host, and that its redirects and cookies lead back to the client's own host."""

import pytest

from peer import agent as agents
from peer.http1 import request, response, wait_until
from programs import SLOW


@pytest.mark.parametrize("choice", ["rewrite", "dev.example:81"])
def test_service_gets_the_chosen_host(node, real_agent, service, endpoint, host, choice):
    def respond(seen):
        own = seen.get("host")
        name = own.split(":")[0]
        return response(302, "Found", [("Location", f"http://{own}/next"), ("Set-Cookie", f"a=b; Domain={name}; Path=/")])

    recorder = agents.Recorder(respond)
    target = service(recorder)
    real_agent(node.upstream, "http", endpoint, target.port, "--host-header", choice)
    answer = request(node.proxy, host=host)
    wanted = f"localhost:{target.port}" if choice == "rewrite" else choice
    assert recorder.requests[0].get("host") == wanted
    assert answer.get("location") == f"//{host}/next"
    assert answer.get("set-cookie") == f"a=b; Domain={host.split(':')[0]}; Path=/"


def test_the_first_421_gets_the_hint_even_after_successes(node, real_agent, service, endpoint, host):
    recorder = agents.Recorder(lambda seen: response(421 if seen.get("x-checked") else 200))
    agent = real_agent(node.upstream, "http", endpoint, service(recorder).port)
    assert request(node.proxy, "POST", host=host, headers=[("Origin", f"http://{host}")]).status == 200
    assert request(node.proxy, host=host, headers=[("X-Checked", "yes")]).status == 421
    assert "--host-header rewrite" in agent.wait_log("refusing its public host name")["hint"]


def test_host_is_the_clients_own_by_default(node, real_agent, service, endpoint, host):
    recorder = agents.Recorder(lambda seen: response(302, "Found", [("Location", "http://localhost/next")]))
    real_agent(node.upstream, "http", endpoint, service(recorder).port)
    assert request(node.proxy, host=host).get("location") == "http://localhost/next"
    assert recorder.requests[0].get("host") == host


@pytest.mark.parametrize("choice", ["rewrite", "dev.example"])
def test_rewrite_moves_only_the_own_origin(node, real_agent, service, endpoint, host, choice):
    recorder = agents.Recorder()
    port = service(recorder).port
    real_agent(node.upstream, "http", endpoint, port, "--host-header", choice)
    public = {"origin": f"https://{host}", "referer": f"https://{host}/a?b", "x-forwarded-host": host, "x-forwarded-proto": "https"}
    local = {name: value.replace("https", "http").replace(host, f"localhost:{port}") for name, value in public.items()}
    foreign = {**public, "origin": f"https://{host}.other.test", "referer": f"https://other.test/{host}"}
    link = {name: value for name, value in public.items() if name != "origin"}
    for sent, rewritten in ((public, local), (foreign, foreign), (link, {**link, "referer": local["referer"]})):
        request(node.proxy, "POST", headers=sent.items(), body=b"x", host=host)
        assert {name: ",".join(recorder.requests[-1].all(name)) for name in sent} == (rewritten if choice == "rewrite" else sent)


@pytest.mark.parametrize("prefix", ["", "/dav"])
def test_rewrite_moves_the_destination_of_webdav(node, real_agent, service, endpoint, host, prefix):
    recorder = agents.Recorder()
    local = f"http://localhost:{service(recorder).port}{prefix}"
    real_agent(node.upstream, "http", endpoint, local, "--host-header", "rewrite")
    for sent, seen in (f"http://{host}/new%20name", f"{local}/new%20name"), ("http://other.test/dav/a", "http://other.test/dav/a"):
        request(node.proxy, "MOVE", headers=[("Destination", sent)], host=host)
        assert recorder.requests[-1].all("destination") == [seen]


def test_the_screen_suggests_the_flag(node, real_agent, service, endpoint, host):
    port = service(agents.Recorder(lambda seen: response(400, "Bad Request"))).port
    agent = real_agent(node.upstream, "http", endpoint, port, "--log.format", "plain", wait=False)
    wait_until(lambda: "online" in agent.tail(), 20 * SLOW, agent.tail)
    assert request(node.proxy, host=host).status == 400
    wait_until(lambda: "add --host-header rewrite, with a guard" in agent.tail(), 20 * SLOW, agent.tail)
