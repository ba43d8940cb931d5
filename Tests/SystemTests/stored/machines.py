"""What a release's agent sends, and what it stores on a user's laptop and on devices."""

import base64
import json

from peer.http1 import request, wait_until
from stored import wire
from stored.site import DEADLINE, LOOPBACK, SERVICE


def record_opening(site, token, endpoint, tenant=None, client_token=None, flags=()):
    if tenant:
        flags = [*flags, "--connect.tenant-id", tenant]
    agent = site.start("agent", "http", endpoint, site.ports.service, *site.tap.flags, "--connect.token", token, *flags, home="laptop")
    agent.wait_log("^connected")
    assert agent.stop() == 0
    _, head, granted = site.tap.take()
    visit = {"host": ".".join(filter(None, [endpoint, tenant, "localhost"]))}
    if client_token:
        visit["headers"] = {"x-piko-authorization": f"Bearer {client_token}"}
    site.append("openings", {"head": head, "granted": granted, "endpoint": endpoint, "tenant": tenant, "visit": visit})


def share(site, home, *words):
    """Runs an agent once. The checks will run the same command, and expect the same endpoint. Returns the agent and that fact."""
    agent = site.start(*words, home=home)
    endpoint = agent.wait_log("^connected")["endpoint-id"]
    fact = {"home": home, "words": list(map(str, words)), "endpoints": [endpoint], "visits": []}
    site.append("shares", fact)
    return agent, fact


def record_generated_name(site, tenant, token):
    """For a release without logins."""
    flags = [*site.connect_flags(), "--connect.tenant-id", tenant, "--connect.token", token]
    agent, _ = share(site, "laptop", "agent", "http", f"localhost:{site.ports.service}", *flags)
    assert agent.stop() == 0


def record_laptop(site, ada):
    site.run("login", f"https://localhost:{site.ports.proxy}", "--ca", "../ca.crt", home="laptop", stdin=f"{ada.agent}~{ada.client}\n")
    made = site.complete("agent", "password", "alice", home="laptop")
    site.write("laptop/visitors.txt", made.stdout)
    password = {"Authorization": "Basic " + base64.b64encode(f"alice:{made.stderr.split()[-1]}".encode()).decode()}
    # An old seed gives each spelling of an address its own name.
    agent, fact = share(site, "laptop", "http", f"localhost:{site.ports.service}", "--basic-auth-file", "visitors.txt")
    host = f"{fact['endpoints'][0]}.localhost"
    fact["visits"] += [{"host": host, "headers": password, "answer": SERVICE}, {"host": host, "answer": 401}]
    assert agent.stop() == 0
    if site.since(4):
        record_secret_link(site)


def record_secret_link(site):
    agent, fact = share(site, "laptop", "http", "ada-link", site.ports.service, "--secret-link", "1d")
    (file,) = site.folder.glob("laptop/.local/state/piko/links/*.json")
    host = "ada-link.localhost"
    offer = [("Cookie", f"__Host-secret-link-new={json.loads(file.read_text())['key']}")]
    cookie = request(site.proxy, "POST", "/.piko-link", offer, host=f"{host}:{site.ports.proxy}").get("set-cookie").partition(";")[0]
    fact["visits"] += [{"host": host, "headers": {"Cookie": cookie}, "answer": SERVICE}, {"host": host, "answer": 403}]
    assert agent.stop() == 0


def write_enrolment_token(site, home, prefix, *flags):
    site.write(f"{home}/enrol.token", site.run("fleet", "key", "--key-file", "fleet.key", "--prefix", prefix, *flags))


def run_device(site, home, *flags):
    """Returns the device's name, its requests for a token, its opening request and what the server granted."""
    agent = site.start(*device_words(site), *site.tap.flags, "--enrol.token-file", "enrol.token", *flags, home=home)
    name = agent.wait_log("^connected")["endpoint-id"]
    # A server may never list a device that leaves at once.
    wait_until(lambda: name in site.run("fleet", "list", "--output", "json", *admin_flags(site)), DEADLINE, "the device", every=0.3)
    assert agent.stop() == 0
    return name, *site.tap.take()


def admin_flags(site):
    token = ["--server.token", site.admin_token] if site.admin_token else []
    return ["--server.url", f"http://{LOOPBACK}:{site.ports.admin}", *token]


def device_words(site):
    control = ["--control.allow", "listeners", "--control.allow-addrs", f"{LOOPBACK}:{site.ports.service}"]
    return ["agent", "http", "{device}", site.ports.service, "--state-dir", "state", *control]


def record_device(site, home, prefix, tenant=None):
    write_enrolment_token(site, home, prefix, *(["--tenant-id", tenant] if tenant else []))
    flags = ["--connect.tenant-id", tenant] if tenant else []
    # The first run shows its enrolment token, and the second its grant.
    for enrols in True, False:
        name, posts, head, granted = run_device(site, home, *flags)
        # Since 0.4.0, no further device can enrol under a user's name.
        if enrols and prefix in site.facts.get("users", {}):
            continue
        site.append("exchanges", {"home": home, "requests": posts, "endpoint": name, "tenant": tenant, "status": 200})
    site.append("openings", {"head": head, "granted": granted, "endpoint": name, "tenant": tenant})
    site.append("devices", name)
    if site.since(12):
        site.manage("fleet", "name", name, f"berlin-{prefix}", *(["--tenant-id", tenant] if tenant else []))
        site.row("devices", name=name, alias=f"berlin-{prefix}")
    # Without its enrolment token, only the stored grant can admit the device.
    site.write(f"{home}/enrol.token", "")
    agent, fact = share(site, home, *device_words(site), *site.connect_flags(), "--enrol.token-file", "enrol.token", *flags)
    if not tenant:
        pushed = f"{name}-pushed"
        listener = {"endpoint_id": "{device}-pushed", "addr": f"{LOOPBACK}:{site.ports.service}"}
        site.write("server/listeners.yaml", {"listeners": [listener]})
        site.run("fleet", "apply", "listeners.yaml", "--device", name, *site.control())
        (site.folder / "server/listeners.yaml").unlink()
        fact["endpoints"].append(pushed)
        fact["visits"].append({"host": f"{pushed}.localhost", "answer": SERVICE})
    assert agent.stop() == 0


def record_stolen_device(site, home, prefix):
    write_enrolment_token(site, home, prefix)
    run_device(site, home)
    name, posts, _, _ = run_device(site, home)
    if site.since(4):
        site.api("POST", "revocations", {"sub": name, "tenant": "*"})
    else:
        file = site.folder / "server/state/revoked.yaml"
        site.write("server/state/revoked.yaml", f"{file.read_text()}- sub: {name}\n")
    fact = {"home": home, "requests": posts, "endpoint": name, "status": 401}
    wait_until(lambda: wire.exchange(site, fact).status == fact["status"], DEADLINE, "the revocation", every=0.2)
    site.append("exchanges", fact)
    site.append("devices", name)
