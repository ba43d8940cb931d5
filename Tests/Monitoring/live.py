"""Lets a real Prometheus scrape the cluster for some seconds, with our alerts, and asks it every query of the dashboards: each must have an
answer, and every rule must be well.
"""

import json
import re
import socket
import subprocess
import time
import urllib.parse
from pathlib import Path

from rig import get, wait_until

ALERTS = Path(__file__).resolve().parents[2] / "monitoring" / "alerts.yaml"
SECONDS = 12


class Prometheus:
    """Runs with our alerts and these scrape configurations. Entering it waits until every target is up."""

    def __init__(self, folder, jobs, scrapes_itself=False):
        with socket.create_server(("127.0.0.1", 0)) as free:
            self.address = f"127.0.0.1:{free.getsockname()[1]}"
        self.folder = folder
        self.jobs = jobs + ([{"job_name": "prometheus", "static_configs": [{"targets": [self.address]}]}] if scrapes_itself else [])

    def __enter__(self):
        config, log = self.folder / "prometheus.yaml", self.folder / "prometheus.log"
        config.write_text(json.dumps({
            "global": {"scrape_interval": "1s", "evaluation_interval": "1s"}, "rule_files": [str(ALERTS)], "scrape_configs": self.jobs}))
        with open(log, "w") as output:
            self.process = subprocess.Popen(["prometheus", f"--config.file={config}", f"--storage.tsdb.path={self.folder / 'data'}",
                                             f"--web.listen-address={self.address}"], stdout=output, stderr=output)
        try:
            wait_until(self.has_all_targets, 60, log.read_text)
        except BaseException:
            self.__exit__()
            raise
        return self

    def __exit__(self, *_):
        self.process.kill()
        self.process.wait()

    def has_all_targets(self):
        count = sum(len(job["static_configs"][0]["targets"]) for job in self.jobs)
        try:
            return [target["health"] for target in self.ask("targets")["activeTargets"]] == ["up"] * count
        except (OSError, ValueError):            # not yet, or a 503 without JSON
            return False

    def ask(self, path, **parameters):
        """The answer's data, or the text of an error."""
        status, body = get(f"http://{self.address}/api/v1/{path}?{urllib.parse.urlencode(parameters)}")
        answer = json.loads(body)
        return answer["data"] if answer["status"] == "success" else f"{status} {answer.get('error')}"

    def query(self, query, **variables):
        """Asks a dashboard's query. A variable that is not given is at "All"."""
        expression = re.sub(r"\$(\w+)", lambda name: variables.get(name[1], ".*"), query.replace("$__rate_interval", "30s"))
        return self.ask("query", query=expression)

    def values(self, query, **variables):
        """{labels: value}"""
        return {frozenset(line["metric"].items()): float(line["value"][1]) for line in self.query(query, **variables)["result"]}


def check(rig, folder, queries):
    """What is wrong, as it is found."""
    servers = ["%s:%d" % node.admin for node in rig.nodes]
    jobs = [{"job_name": job, "static_configs": [{"targets": targets}]} for job, targets in (("piko", servers), ("piko-agent", [rig.agent_metrics]))]
    with Prometheus(folder, jobs) as prometheus:
        end = time.monotonic() + SECONDS
        while time.monotonic() < end:
            rig.traffic()
            time.sleep(0.2)
        for where, query in queries:
            answer = prometheus.query(query)
            if isinstance(answer, str):
                yield f"{where}: Prometheus refuses {query}: {answer}"
            elif not answer["result"]:
                yield f"{where}: Prometheus has no answer to {query}"
        for group in prometheus.ask("rules")["groups"]:
            for rule in group["rules"]:
                if rule["health"] != "ok":
                    yield f"monitoring/alerts.yaml: {rule['name']}: {rule['health']}: {rule.get('lastError')}"
                elif rule["state"] == "firing":
                    yield f"monitoring/alerts.yaml: {rule['name']} fires at a cluster that is well: {[alert['labels'] for alert in rule['alerts']]}"
