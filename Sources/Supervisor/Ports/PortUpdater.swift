// Moves ports to the addresses of a new configuration in three steps: resolve, bind, switch. The first two steps change nothing for
// clients, so a reload can still fail after them.

import PikoBase
import PikoConfig
import PikoFeatureSeam
import PikoReactor
import PikoServerSettings
import PikoTelemetry

/// Applies the configuration to the listening sockets.
final class PortUpdater {
    private let log: Logger
    private let lifecycle: Lifecycle
    private let listeners: ListenerTable
    private var hasChosenCongestionControl = false

    typealias Binding = (kind: ListenerKind, key: String, address: BindAddress)

    /// The kinds of port that changed, and all sockets that they have afterwards.
    struct Plans {
        let kinds: [ListenerKind]
        var sockets: [(Binding, BindPlan)] = []
    }

    typealias Prepared = [ListenerKind: [ListeningSocket]]

    init(log: Logger, lifecycle: Lifecycle, listeners: ListenerTable) {
        self.log = log
        self.lifecycle = lifecycle
        self.listeners = listeners
    }

    /// Resolves the addresses of the ports that changed, one at a time.
    func plan(_ config: ServerConfig, _ done: @escaping (Result<Plans, BindError>) -> Void) {
        let old = lifecycle.setup.config
        let kinds = ListenerKind.allCases.filter { Self.bindings($0, old).map(\.address) != Self.bindings($0, config).map(\.address) }
        plan(kinds.flatMap { Self.bindings($0, config) }[...], Plans(kinds: kinds), done)
    }

    private static func bindings(_ kind: ListenerKind, _ config: ServerConfig) -> [Binding] {
        if kind == .tcp { return config.tcpAddresses.flatMap { key, range in range.addresses.map { (kind, key, $0) } } }
        if kind == .udp { return config.udpAddresses.flatMap { key, range in range.addresses.map { (kind, key, $0) } } }
        return PortSettings.table(config).filter { $0.kind == kind && $0.hasOwnSocket }.map { (kind, $0.addressKey, $0.address) }
    }

    private func plan(_ left: ArraySlice<Binding>, _ known: Plans, _ done: @escaping (Result<Plans, BindError>) -> Void) {
        var (left, found) = (left, known)
        while let binding = left.popFirst() {
            guard case .lookUp = BindPlan(binding.address) else {
                found.sockets.append((binding, BindPlan(binding.address)))
                continue
            }
            return listeners.plan(key: binding.key, address: binding.address) { [unowned self] answer in
                switch answer {
                case .failure(let error): done(.failure(error))
                case .success(let next):
                    found.sockets.append((binding, next))
                    plan(left, found, done)
                }
            }
        }
        done(.success(found))
    }

    /// Binds the new sockets without accepting from them. Sockets whose address stays are kept.
    func prepare(_ plans: Plans) throws(BindError) -> Prepared {
        var prepared = Prepared(uniqueKeysWithValues: plans.kinds.map { ($0, []) })
        for (binding, plan) in plans.sockets {
            prepared[binding.kind]? += try listeners.prepare(binding.kind, key: binding.key, address: binding.address, plan)
        }
        return prepared
    }

    /// Replaces the sockets of the ports that changed. Returns a line for each port that does not accept yet.
    func switchOver(to ports: Prepared) -> [String] {
        var failures: [String] = []
        for kind in ListenerKind.allCases {
            guard let sockets = ports[kind] else { continue }
            do throws(SystemError) {
                try listeners.change(kind, to: sockets)
            } catch {
                log.error(.server, "cannot accept connections") {
                    $0.field("port", kind.name)
                    $0.field("err", error.description)
                }
                failures.append("the \(kind.name) port accepts no connections (\(error))")
            }
        }
        chooseCongestionControl()
        return failures
    }

    /// Sets `upstream.congestion_control` on the listening sockets, because workers may not set it. New connections inherit it.
    func chooseCongestionControl() {
        let configured = lifecycle.setup.config.upstream.congestionControl
        // Once set, a socket no longer follows the system's default.
        hasChosenCongestionControl =
            hasChosenCongestionControl || lifecycle.setups.values.contains { !$0.config.upstream.congestionControl.isEmpty }
        guard hasChosenCongestionControl else { return }
        guard let name = configured.isEmpty ? CongestionControl.ofSystem : configured else { return }
        do throws(SystemError) {
            try listeners.chooseCongestionControl(name, for: lifecycle.setup.config.sharesPort ? .proxy : .upstream)
        } catch {
            if configured.isEmpty { return }
            log.error(.server, "cannot set upstream.congestion_control; using the system's default") {
                $0.field("err", error.description)
                $0.field("hint", CongestionControl.hint(for: error, name))
            }
        }
    }
}
