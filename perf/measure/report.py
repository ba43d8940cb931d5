"""Results: collected, put into tables, compared with an earlier build, written as JSON.

A figure is the median of its rounds. A ratio is made in each round, of the two figures of that round, and then its median is shown
with the standard error.
"""

import json
import statistics
import time

from . import limits

# Figure -> (heading, decimals).
HEADINGS = {
    "rate": ("per s", 0), "gb_s": ("GB/s", 2), "server_us": ("server µs", 1), "agent_us": ("agent µs", 1), "cpu_us": ("both µs", 1),
    "forward_us": ("forward µs", 1), "server_s_gb": ("server s/GB", 3), "agent_s_gb": ("agent s/GB", 3), "cpu_s_gb": ("both s/GB", 3),
    "forward_s_gb": ("forward s/GB", 3), "p50": ("p50 µs", 0), "p99": ("p99 µs", 0), "p999": ("p99.9 µs", 0),
    "per_cpu_second": ("per server CPU s", 0), "p50_before": ("p50 before µs", 0), "p99_before": ("p99 before µs", 0), "slower": ("p99 / before", 2),
    "rss_bytes": ("RSS B/tunnel", 0), "private_bytes": ("private B/tunnel", 0), "supervisor_bytes": ("supervisor B/tunnel", 0),
    "kernel_bytes": ("kernel B/tunnel", 0),
    "registrations": ("tunnels/s", 0), "cpu_tunnel_us": ("server µs/tunnel", 1), "supervisor_us": ("supervisor µs", 1), "worker_us": ("workers µs", 1),
    "rss_mb": ("RSS MB", 2), "pss_mb": ("PSS MB", 2), "private_mb": ("private MB", 2), "binary_mb": ("stripped MB", 2),
    "p50_ms": ("p50 ms", 1), "longest_ms": ("longest ms", 1), "turns_over_5_ms": ("turns > 5 ms", 0), "kilobytes": ("kB", 0),
    "descriptors": ("server fds", 0), "server_mb": ("server MB", 1), "agent_mb": ("agent MB", 1),
    "agent_connections": ("agent conns", 0), "packets": ("packets/request", 2), "relayed": ("relayed %", 1),
    "downloads_kb_s": ("downloads kB/s", 0), "cpu_ms": ("CPU ms", 1), "start_ms": ("start ms", 1), "connected_ms": ("connected ms", 1),
}


def spread(values):
    return {"median": statistics.median(values), "min": min(values), "max": max(values), "error": limits.standard_error(values), "values": values}


def with_error(ratio, decimals=2):
    return f"{ratio['median']:.{decimals}f}" + ("" if ratio["error"] is None else f" ± {ratio['error']:.3f}")


def against_fastest(ratios, figure):
    """The ratio of each of our systems to the peer that does best against the first one. Empty without a peer."""
    found = [ratio for ratio in ratios if ratio["figure"] == figure and not ratio["against"].startswith(("piko", "earlier"))]
    best = max((ratio for ratio in found if ratio["of"] == found[0]["of"]), key=lambda ratio: ratio["median"], default=None)
    return [ratio for ratio in found if ratio["against"] == best["against"]]


class Report:
    def __init__(self, machine, command, say, is_check=False):
        self.machine, self.command, self.say, self.results = machine, command, say, []
        self.is_check, self.factors = is_check, {}

    def needs_more_rounds(self, values: dict[str, list[dict[str, float]]]) -> bool:
        return self.is_check and any(map(limits.is_close, limits.factors(values).values()))

    def add(self, scenario, variant, values, failures):
        """`values`: system -> the figures of each round. `failures`: system -> why there are none."""
        for (system, figure), factors in limits.factors(values).items():
            self.factors[f"{scenario.name}, {variant}: {HEADINGS[figure][0]} of {system}"] = factors
        systems = {}
        for system, rounds in values.items():
            names = [name for name in rounds[0] if all(name in figures for figures in rounds)]
            systems[system] = {name: spread([figures[name] for figures in rounds]) for name in names}
        ratios = []
        for name in scenario.compared:
            for ours in [system for system in systems if system.startswith("piko")]:
                for peer in [system for system in systems if system != ours and system != "direct"]:
                    if name in systems[ours] and name in systems[peer]:
                        pairs = zip(systems[ours][name]["values"], systems[peer][name]["values"])
                        ratios.append({"figure": name, "of": ours, "against": peer, **spread([one / other for one, other in pairs])})
        with open("/proc/loadavg") as file:
            load = file.read().split()[0]
        self.results.append({"scenario": scenario.name, "variant": variant, "at": time.strftime("%H:%M:%S"), "load_average": float(load),
                             "systems": systems, "ratios": ratios, "failures": failures})
        if ranked := getattr(scenario, "ranked", None):
            self.results[-1]["fastest_peer"] = against_fastest(ratios, ranked)
        self.say(self.table(scenario, self.results[-1]))

    def table(self, scenario, result):
        columns = [name for name in scenario.columns if any(name in figures for figures in result["systems"].values())]
        rows = [["", *(HEADINGS[name][0] for name in columns)]]
        for system, figures in result["systems"].items():
            rows.append([system, *(f"{figures[name]['median']:,.{HEADINGS[name][1]}f}" if name in figures else "" for name in columns)])
        lines = [f"{scenario.name}: {result['variant']}  ({scenario.title}; load average {result['load_average']})", *aligned(rows)]
        lines += [f"FAILED: {failure}" for failure in result["failures"].values()]
        if result["ratios"]:
            peers = list(dict.fromkeys(ratio["against"] for ratio in result["ratios"]))
            rows = [["ratio ± standard error", *peers]]
            for name in scenario.compared:
                for ours in dict.fromkeys(ratio["of"] for ratio in result["ratios"]):
                    found = {ratio["against"]: ratio for ratio in result["ratios"] if ratio["figure"] == name and ratio["of"] == ours}
                    if found:
                        rows.append([f"{ours} {HEADINGS[name][0]}", *(with_error(found[peer]) if peer in found else "" for peer in peers)])
            lines += aligned(rows)
        return "\n".join(lines) + "\n"

    def compare_with_fastest(self) -> None:
        """Says our CPU time over the fastest peer's, for all loads that rank the peers."""
        ranked = {result["variant"]: result["fastest_peer"] for result in self.results if result.get("fastest_peer")}
        if not ranked:
            return
        rows = [["CPU time over the fastest peer's", "peer", *(ratio["of"] for ratio in next(iter(ranked.values())))]]
        rows += [[variant, ratios[0]["against"], *map(with_error, ratios)] for variant, ratios in ranked.items()]
        self.say("\n".join(aligned(rows)) + "\n")

    def compare_builds(self) -> bool:
        """Says the costs of this build over those of the earlier one. True: none has regressed."""
        if not self.factors:
            self.say("Nothing was compared with the earlier build. Choose a scenario that measures CPU time or memory.")
            return False
        rows = [["over the earlier build", "factor ± standard error", ""]]
        for name, factors in self.factors.items():
            median = statistics.median(factors)
            rows.append([name, with_error(spread(factors)), "REGRESSED" if median > limits.FACTOR_MAX else ""])
        self.say("\n".join(aligned(rows)) + "\n")
        return not any(row[-1] for row in rows)

    @property
    def has_failures(self):
        return any(result["failures"] for result in self.results)

    def as_json(self):
        return {"command": self.command, "machine": self.machine, "results": self.results}

    def write(self, path):
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(json.dumps(self.as_json(), indent=1) + "\n")


def aligned(rows):
    widths = [max(len(row[column]) for row in rows) for column in range(len(rows[0]))]
    return ["  ".join(cell.ljust(width) if index == 0 else cell.rjust(width) for index, (cell, width) in enumerate(zip(row, widths))).rstrip()
            for row in rows]
