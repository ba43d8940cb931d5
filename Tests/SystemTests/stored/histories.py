"""Old forms that a release's usual recording lacks. Each function takes the site, and a function that finds a release by its version."""

import shutil

from peer.http1 import wait_until
from stored.recording import OFFICE_ONLY
from stored.servers import count_usage, record_gateway, record_suspension
from stored.site import DEADLINE, LOOPBACK


def tenants_without_users(site, release):
    """Version 0.3.0 had either users or tenants. Its own folder has the users."""
    site.use(release("0.3.0"))
    record_gateway(site)


def last_tenant_removed(site, release):
    """Version 0.3.0 then leaves `tenant-names.jsonl` empty, which is no damage."""
    site.use(release("0.3.0"))
    settings = site.gateway_settings()
    settings["server"]["state_dir"] = "state"
    settings["upstream"]["tenants_dir"] = "tenants"
    (site.folder / "server/state").mkdir(0o700)
    key = site.new_key("mill-agents")
    site.write("server/tenants/mill.yaml", {"auth": {"hmac_secret_key_file": key}, "public": True, "domains": ["mill.localhost"]})
    site.write("server/server.yaml", settings)
    site.start_servers("server")
    names = site.folder / "server/state/tenant-names.jsonl"
    wait_until(names.exists, DEADLINE, "the file")
    (site.folder / "server/tenants/mill.yaml").unlink()
    wait_until(lambda: not names.read_text(), DEADLINE, names.read_text)
    site.agent("the agent of a removed tenant", site.sign(key), "web", 401, tenant="mill")


def rollback_lines(site, release):
    """Version 0.4.0 adds lines to `revoked.yaml` that only 0.3.0 may obey: for a suspended user, and while it has shared settings."""
    site.use(release("0.3.0"))
    site.write("server/server.yaml", site.domain_settings())
    site.start_servers("server")
    tokens = {name: site.invite(name)[0] for name in ("ada", "eve", "sam")}
    site.run("server", "invite", "--revoke", "eve", "--server.state-dir", "state")
    site.stop_servers()

    site.use(release("0.4.0"))
    site.start_servers("server")
    site.manage("users", "suspend", "sam")
    site.apply({"endpoints": [{"match": "ada", "access": OFFICE_ONLY}]})
    file = site.folder / "server/state/revoked.yaml"
    wait_until(lambda: file.read_text().count("# only for version 0.3.0") == 2, DEADLINE, file.read_text)
    site.note("users", "ada", "active")
    site.agent("a user from 0.3.0", tokens["ada"], "ada")
    site.office_only("a guard in the shared settings", "ada.localhost", "ada")
    site.agent("a user whom 0.3.0 revoked", tokens["eve"], "eve", 401)
    record_suspension(site, "sam", tokens["sam"])
    site.back_up()


def changed_fields(site, release):
    """Version 0.4.0 changes fields that 0.5.0 has overridden. It writes only the base, which must then win."""
    site.use(release("0.5.0"))
    site.write("server/server.yaml", site.domain_settings())
    site.start_servers("server")
    ada, _ = site.invite("ada")
    site.note("users", "ada", "active")
    site.note("tenants", "acme", "active")

    def change(turn, **more):
        """Gives the tenant a new secret, and guards only the endpoint of this turn. Returns a token of that secret."""
        key = site.new_key(turn)
        secret = (site.folder / "server" / key).read_text().strip()
        site.put_tenant("acme", {"auth": {"hmac_secret_key": secret}, "domains": ["acme.localhost"], "public": True, **more})
        site.apply({"endpoints": [{"match": f"ada-{turn}", "access": OFFICE_ONLY}]})
        site.agent(f"the agent of ada-{turn}", ada, f"ada-{turn}")
        return site.sign(key)

    site.agent("a token of the first secret", change("first"), "web", 401, tenant="acme")
    site.agent("a token of the secret in the override", change("second"), "web", 401, tenant="acme")
    site.stop_servers()
    site.use(release("0.4.0"))
    site.start_servers("server")
    site.agent("a token of the secret in the base", change("third", proxy_access=OFFICE_ONLY), "web", tenant="acme")
    site.office_only("the tenant's guard in the base", "web.acme.localhost", "acme/web")
    site.office_only("the rules in the base", "ada-third.localhost", "ada-third")
    site.visit("a stranger at the rules in the override", "ada-second.localhost", "ada-second")
    site.back_up()


def cluster_with_peers(site, release):
    """Two nodes of 0.4.0 that know each other only by their files `peers`. Each has a part of the usage totals."""
    site.use(release("0.4.0"))
    ports, settings = site.ports, site.domain_settings()
    settings["cluster"]["gossip"]["secret_key_files"] = [site.new_key("cluster")]
    settings["proxy"]["tls"]["client"] = {"root_cas": "tls.crt"}
    site.write("server/server.yaml", settings)
    shutil.copytree(site.folder / "server", site.folder / "second-server")
    settings["proxy"]["bind_addr"] = f"{LOOPBACK}:{ports.second_proxy}"
    settings["admin"]["bind_addr"] = f"{LOOPBACK}:{ports.second_admin}"
    settings["cluster"]["gossip"]["bind_addr"] = f"{LOOPBACK}:{ports.second_gossip}"
    site.write("second-server/server.yaml", settings)
    site.facts["servers"].append("second-server")
    site.start_servers("server")
    site.start_servers("second-server", words=["--config.path", "server.yaml", "--cluster.join", f"{LOOPBACK}:{ports.gossip}"])
    site.agent("a user", site.invite("ada")[0], "ada")
    site.note("users", "ada", "active")
    wait_until(lambda: len(list(site.folder.glob("*/state/peers"))) == 2, DEADLINE, "the files")
    site.put_tenant("farm", {"domains": ["farm.localhost"], "public": True})
    site.note("tenants", "farm", "active")
    token = site.manage("tenants", "token", "farm", "--output", "table")
    count_usage(site, "farm", token, 3)
    count_usage(site, "farm", token, 4, ports.second_proxy)
    site.visit("a user's endpoint", "ada.localhost", "ada")
    site.back_up()


def empty_list_in_backup(site, release):
    """A node's own file has an empty allow list, which admitted everyone. Its backup must keep that meaning."""
    site.use(release("0.11.0"))
    settings = site.domain_settings()
    settings["proxy"]["access"] = {"allow": []}
    site.write("server/server.yaml", settings)
    site.start_servers("server")
    site.agent("a user", site.invite("ada")[0], "ada")
    site.note("users", "ada", "active")
    site.visit("a visitor at a port with an empty allow list", "ada.localhost", "ada")
    site.back_up()
    site.facts["only_backup"] = True


HISTORIES = {
    "0.3.0-tenants": tenants_without_users,
    "0.3.0-no-tenant": last_tenant_removed,
    "0.4.0-after-0.3.0": rollback_lines,
    "0.4.0-after-0.5.0": changed_fields,
    "0.4.0-cluster": cluster_with_peers,
    "0.11.0-empty-list": empty_list_in_backup,
}
