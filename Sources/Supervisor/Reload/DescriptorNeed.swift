// How many descriptors a takeover needs. The next program copies every descriptor that it inherits, so that it can still go back. The
// way back needs as many, so a takeover that lacks them would end the node.

import PikoConfig
import PikoFeatureSeam
import PikoServerSettings

/// The descriptors of the supervisor at the peak of a takeover.
struct DescriptorNeed {
    /// Listening sockets.
    let ports: Int
    /// Running workers, and those that the next program starts.
    let workers: Int
    let newWorkers: Int

    /// Two each of the shared memories, programs, gossip sockets and control sockets, and the loop's own.
    private static let fixed: Int = 64

    /// A worker has a socket and a process descriptor. Only the socket is inherited.
    var count: Int { 2 * ports + 3 * workers + 2 * newWorkers + Self.fixed }

    /// Why the takeover must not begin, or nil.
    func problem(limit: Int) -> String? {
        guard count > limit else { return nil }
        return "the takeover needs \(count) file descriptors, two for each port, and the limit is \(limit); "
            + "raise LimitNOFILE (ulimit -n) and restart, or reload with fewer ports first"
    }

    /// How many accepted connections that wait for a worker can come along.
    func connectionsMax(limit: Int) -> Int { max(0, (limit - count) / 2) }

    /// For a trial run, which is told no sockets. A host name may have an address of each family.
    static func ports(of config: ServerConfig) -> Int {
        let addresses = PortSettings.table(config).filter(\.hasOwnSocket).map(\.address) + config.proxy.ports.flatMap(\.address.addresses)
        return addresses.reduce(0) { count, address in
            if case .lookUp = BindPlan(address) { count + 2 } else { count + 1 }
        }
    }
}
