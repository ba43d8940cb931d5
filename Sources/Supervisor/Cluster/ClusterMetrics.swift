// The metrics of gossip and of the cluster's members.

import PikoFeatureSeam
import PikoGossip
import PikoMemory
import PikoTelemetry

struct ClusterMetrics {
    let cluster: Cluster
    /// Sorted by ID.
    let nodes: [GossipNodeView]

    var report: Report {
        var metrics = MetricsWriter()
        cluster.owner.counters.renderClaims(into: &metrics)
        metrics.family("piko_cluster_nodes", .gauge, "Nodes of the cluster, by status.")
        for status in [GossipNodeStatus.active, .draining, .unreachable, .left] {
            metrics.value(UInt64(nodes.count { $0.node.status == status }), [("status", status.rawValue)])
        }
        let exchanges = cluster.exchanges
        metrics.counter("piko_gossip_connections_inbound_total", "Gossip connections accepted.", exchanges.accepted)
        metrics.counter("piko_gossip_connections_outbound_total", "Gossip connections that were opened.", exchanges.opened)
        metrics.counter("piko_gossip_stream_bytes_inbound_total", "Bytes of gossip received over TCP.", exchanges.bytesIn)
        metrics.counter("piko_gossip_stream_bytes_outbound_total", "Bytes of gossip sent over TCP.", exchanges.bytesOut)
        let counts = cluster.machine.counters
        for (name, help, counter) in Self.plainCounters { metrics.counter(name, help, counts[counter]) }
        metrics.family("piko_gossip_dropped_total", .counter, "Incoming gossip that was dropped, by reason.")
        for (reason, counter) in Self.droppedCounters { metrics.value(counts[counter], [("reason", reason)]) }
        metrics.value(cluster.packetsTooLong + exchanges.tooLong, [("reason", "too_long")])
        metrics.value(exchanges.late, [("reason", "late")])
        metrics.value(exchanges.givenUp, [("reason", "crowded")])
        metrics.value(cluster.publicGossip.ignored, [("reason", "public")])
        metrics.family("piko_gossip_refused_total", .counter, "Gossip refused because of a limit, by kind.")
        for (kind, counter) in Self.refusedCounters { metrics.value(counts[counter], [("kind", kind)]) }
        metrics.counter("piko_gossip_packets_unsent_total", "Packets that the kernel had no room for.", cluster.packetsNotSent)
        metrics.counter(
            "piko_upstreams_rebalanced_total", "Agents asked to reconnect to balance the cluster.",
            cluster.rebalance?.asked ?? 0)
        metrics.histogram(
            "piko_gossip_propagation_seconds", "Time until another node learned of a change on this node.", SpreadTimes.bounds,
            cluster.machine.spread.counts)
        writeEntries(into: &metrics)
        var report = Report(status: 200)
        report.body = [UInt8](copying: metrics.text.span)
        return report
    }

    /// One line each for the first nodes by name; the rest together.
    private func writeEntries(into metrics: inout MetricsWriter) {
        metrics.family("piko_gossip_entries", .gauge, "Gossip entries that this node holds.")
        func write(_ name: String, live: Int, removed: Int, of count: Int) {
            for (deleted, isInternal, value) in [("false", "false", live), ("false", "true", count), ("true", "false", removed)] {
                metrics.value(UInt64(value), [("node_id", name), ("deleted", deleted), ("internal", isInternal)])
            }
        }
        let attributes = GossipAttribute.allCases.count - GossipAttribute.orders.count - 1
        for view in nodes.prefix(Self.entryNodesMax) {
            write(view.node.id, live: view.endpoints + attributes, removed: view.removedEntries, of: 1)
        }
        let rest = nodes.dropFirst(Self.entryNodesMax)
        guard !rest.isEmpty else { return }
        write(
            "other", live: rest.reduce(0) { $0 + $1.endpoints + attributes }, removed: rest.reduce(0) { $0 + $1.removedEntries },
            of: rest.count)
    }

    private static let entryNodesMax = 256

    private static let plainCounters: [(StaticString, StaticString, GossipCounter)] = [
        ("piko_gossip_packets_inbound_total", "Packets received.", .packetsIn),
        ("piko_gossip_packets_outbound_total", "Packets sent.", .packetsOut),
        ("piko_gossip_packet_bytes_inbound_total", "Bytes of packets received.", .packetBytesIn),
        ("piko_gossip_packet_bytes_outbound_total", "Bytes of packets sent.", .packetBytesOut),
        ("piko_gossip_digest_entries_inbound_total", "Digest entries received.", .digestEntriesIn),
        ("piko_gossip_digest_entries_outbound_total", "Digest entries sent.", .digestEntriesOut),
        ("piko_gossip_delta_entries_inbound_total", "Delta entries received.", .deltaEntriesIn),
        ("piko_gossip_delta_entries_outbound_total", "Delta entries sent.", .deltaEntriesOut),
        ("piko_gossip_streams_failed_total", "Failed exchanges over TCP.", .streamsFailed),
        ("piko_gossip_suspicions_total", "Times that a node was suspected to be gone.", .suspicions),
        ("piko_gossip_suspicions_refuted_total", "Suspicions that turned out to be wrong.", .suspicionsRefuted),
        ("piko_gossip_unreachable_total", "Times that a node was found to be unreachable.", .unreachable),
        ("piko_gossip_recovered_total", "Times that an unreachable node came back.", .recovered),
        ("piko_gossip_expired_total", "Nodes that were forgotten.", .expired),
        ("piko_gossip_refutations_total", "Times that this node refuted a report of its failure.", .refutations),
        ("piko_gossip_ghosts_refused_total", "Ignored reports about earlier runs of a node.", .ghostsRefused),
    ]

    private static let droppedCounters: [(String, GossipCounter)] = [
        ("envelope", .droppedEnvelope), ("cluster", .droppedCluster), ("signature", .droppedSignature),
        ("replay", .droppedReplay), ("recipient", .droppedRecipient), ("malformed", .droppedMalformed),
        ("oversized", .droppedOversized),
    ]

    private static let refusedCounters: [(String, GossipCounter)] = [
        ("nodes", .refusedNodes), ("entries", .refusedEntries), ("probes", .refusedProbes), ("streams", .refusedStreams),
    ]
}
