// Keeps the internet out of a cluster that has no key, apart from the addresses that its operator has asked for.

import PikoBase
import PikoConfig
import PikoGossip
import PikoHelperJobs
import PikoReactor
import PikoServerSettings
import PikoTelemetry

/// Applies `PrivatePorts.publicPeers`.
struct PublicGossip {
    /// Packets and connections.
    private(set) var ignored: UInt64 = 0
    private var warning = WarningLimit()

    private static let lookUpTime = Duration.seconds(5)

    /// `isKnown`: whether `cluster.join` leads to the address, or a member has it.
    static func hears(_ sender: IPAddress, _ config: ServerConfig, isKnown: (IPAddress) -> Bool) -> Bool {
        guard sender.isPublic else { return true }
        return switch PrivatePorts.publicPeers(config) {
        case .nobody: false
        case .known: isKnown(sender)
        case .anyone: true
        }
    }

    mutating func ignore(_ sender: SocketAddress, at now: Instant, log: Logger) {
        ignored += 1
        if warning.isDue(now) {
            log.warn(.gossip, "gossip from a public address is ignored, because the cluster has no key") {
                $0.field("gossip_addr", sender.description)
                $0.field("hint", "if that is your node, give all nodes a cluster key, or add its address to cluster.join")
            }
        }
    }

    /// Refuses settings with which the node would stop hearing one of its members. A restart forgets them, so only `cluster.join` counts.
    static func checkMembers(_ others: [GossipNode], _ config: ServerConfig, _ loop: Loop) throws(StateError) {
        guard PrivatePorts.publicPeers(config) != .anyone else { return }
        let members = others.filter { $0.status != .left }
        func host(_ member: GossipNode) -> String { (try? AdvertiseAddress(settingText: member.address.text))?.host ?? "" }
        let listedHosts = config.cluster.joinAddresses(defaultPort: 1).map(\.host)
        let addresses = members.isEmpty ? [:] : lookUp(Set(listedHosts + members.map(host)), loop)
        let listed = Set(listedHosts.flatMap { addresses[$0] ?? [] })
        for member in members {
            let own = addresses[host(member)] ?? []
            if own.isEmpty || own.contains(where: { hears($0, config, isKnown: listed.contains) }) { continue }
            throw StateError(
                """
                node \(member.id) has a public address, which a node without a cluster key ignores; \
                add \(member.address.text) to cluster.join, and reload first
                """)
        }
    }

    /// Runs the loop meanwhile. A host that fails or takes too long has no address.
    private static func lookUp(_ hosts: Set<String>, _ loop: Loop) -> [String: [IPAddress]] {
        var found: [String: [IPAddress]] = [:]
        let resolver = Resolver(loop)
        let lookUps = hosts.map { host in
            resolver.resolve(host: host, port: 1) { answer in found[host] = ((try? answer.get()) ?? []).map(\.ip) }
        }
        let deadline = loop.now + lookUpTime
        while found.count < hosts.count, loop.now < deadline { loop.runTurn(until: deadline) }
        for lookUp in lookUps { lookUp.cancel() }
        return found
    }
}
