// Moves ports to the addresses of a new configuration in three steps: resolve, bind, switch. The first two steps change nothing for
// clients, so a reload can still fail after them.

import PikoBase
import PikoConfig
import PikoReactor
import PikoTelemetry

/// Applies the configuration to the listening sockets.
final class PortUpdater {
    private let log: Logger
    private let lifecycle: Lifecycle
    private let listeners: ListenerTable
    private var hasChosenCongestionControl = false

    typealias Plans = [(port: PortSettings, plan: BindPlan)]
    typealias Prepared = [ListenerKind: [ListeningSocket]]

    init(log: Logger, lifecycle: Lifecycle, listeners: ListenerTable) {
        self.log = log
        self.lifecycle = lifecycle
        self.listeners = listeners
    }

    /// Resolves the addresses that differ from the current ones, one at a time.
    func plan(_ config: ServerConfig, _ done: @escaping (Result<Plans, BindError>) -> Void) {
        let pairs = zip(PortSettings.table(lifecycle.setup.config), PortSettings.table(config))
        plan(pairs.filter { $0.address != $1.address }.map(\.1), [], done)
    }

    private func plan(_ left: [PortSettings], _ found: Plans, _ done: @escaping (Result<Plans, BindError>) -> Void) {
        guard let port = left.first else { return done(.success(found)) }
        listeners.plan(key: port.addressKey, address: port.address) { [unowned self] answer in
            switch answer {
            case .failure(let error): done(.failure(error))
            case .success(let next): plan(Array(left.dropFirst()), found + [(port, next)], done)
            }
        }
    }

    /// Binds the new sockets without accepting from them.
    func prepare(_ plans: Plans) throws(BindError) -> Prepared {
        var prepared = Prepared()
        for (port, plan) in plans {
            prepared[port.kind] = try listeners.prepare(port.kind, key: port.addressKey, address: port.address, plan)
        }
        return prepared
    }

    /// Replaces the sockets of the ports that changed.
    func switchOver(to ports: Prepared) {
        for kind in ListenerKind.allCases {
            guard let sockets = ports[kind] else { continue }
            do throws(SystemError) {
                try listeners.change(kind, to: sockets)
            } catch {
                log.error(.server, "cannot accept connections") {
                    $0.field("port", kind.name)
                    $0.field("err", error.description)
                }
            }
        }
        chooseCongestionControl()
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
            try listeners.chooseCongestionControl(name, for: .upstream)
        } catch {
            if configured.isEmpty { return }
            log.error(.server, "cannot set upstream.congestion_control; using the system's default") {
                $0.field("err", error.description)
                $0.field("hint", CongestionControl.hint(for: error, name))
            }
        }
    }
}
