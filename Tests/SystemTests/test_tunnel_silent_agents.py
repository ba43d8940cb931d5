"""An agent that doesn't answer any more, though its machine keeps the connections: its requests go to another one."""

import os
import signal
from concurrent.futures import ThreadPoolExecutor

import pytest

from agent_life import agent_file, listeners  # noqa: F401
from peer import agent as agents
from peer.http1 import request, wait_until
from programs import SLOW


@pytest.fixture
def pair(new_node, agent_file, service, endpoint):  # noqa: F811
    """A node, two agents of one endpoint whose services say "one" and "two", and a function that asks."""
    node = new_node(workers=1)
    text = f"connect: {{url: 'http://{node.upstream[0]}:{node.upstream[1]}'}}\n"
    both = [agent_file(None, text + listeners((endpoint, service(agents.Recorder(body=name)).port))) for name in (b"one", b"two")]
    for agent in both:
        agent.wait_line("connected")

    def ask(timeout=60):
        answer = request(node.proxy, host=f"{endpoint}.x.y", headers=[("Connection", "close")], timeout=timeout * SLOW)
        assert answer.status == 200, answer
        return answer.body
    wait_until(lambda: {ask() for _ in range(4)} == {b"one", b"two"}, 10 * SLOW, "answers of both")
    yield both[0], ask
    both[0].signal(signal.SIGCONT)


def test_requests_avoid_it_and_come_back(pair):
    agent, ask = pair
    os.kill(agent.pid, signal.SIGSTOP)

    def only_the_other_answers():
        try:
            return [ask(timeout=1) for _ in range(10)] == [b"two"] * 10
        except TimeoutError:
            return False
    wait_until(only_the_other_answers, 12 * SLOW, "requests avoid the silent agent")
    agent.signal(signal.SIGCONT)
    wait_until(lambda: ask() == b"one", 20 * SLOW, "it gets requests again")


def test_requests_that_wait_for_it_are_sent_again(pair):
    """Once its session is over."""
    agent, ask = pair
    os.kill(agent.pid, signal.SIGSTOP)
    with ThreadPoolExecutor(8) as pool:
        assert [one.result() for one in [pool.submit(ask) for _ in range(8)]] == [b"two"] * 8


def test_requests_go_to_another_node(clusters, real_agent, service, endpoint, host):
    nodes = clusters.start(2)
    near, _ = [real_agent(node.upstream, "http", endpoint, service(agents.Recorder(body=node.id.encode())).port) for node in nodes]
    assert request(nodes[0].proxy, host=host).body == b"n1"
    near.send_signal(signal.SIGSTOP)
    try:
        nodes[0].wait_log("does not answer")
        assert request(nodes[0].proxy, "POST", host=host, timeout=5 * SLOW).body == b"n2"
    finally:
        near.send_signal(signal.SIGCONT)
    wait_until(lambda: request(nodes[0].proxy, host=host).body == b"n1", 20 * SLOW, "the near agent again")
