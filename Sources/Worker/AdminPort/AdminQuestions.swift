// What the admin port asks of the supervisor, and where the answers go.

import PikoControl
import PikoReactor

/// Questions that are open.
final class AdminQuestions {
    private let supervisor: SupervisorLink
    private var asking: [UInt64: AdminConnection] = [:]
    private var next: UInt64 = 1

    /// Connections to admin ports have numbers of their own, beside those of connections to proxy ports.
    private static let dialMark: UInt64 = 1 << 63

    init(_ supervisor: SupervisorLink) { self.supervisor = supervisor }

    private func number(for connection: AdminConnection, mark: UInt64 = 0) -> UInt64 {
        let request = next | mark
        next += 1
        asking[request] = connection
        return request
    }

    /// Asks for what only the supervisor knows.
    func askStatus(_ connection: AdminConnection, kind: StatusKind) -> UInt64 {
        let request = number(for: connection)
        supervisor.send(.statusRequest(request: request, kind: kind))
        return request
    }

    func statusPage(_ request: UInt64, entries: [StatusEntry], isLast: Bool) {
        guard let connection = asking[request] else { return }
        if isLast { asking[request] = nil }
        connection.statusPage(entries, isLast: isLast)
    }

    /// Asks for a document about the node or the cluster.
    func askReport(_ connection: AdminConnection, _ path: String, order: FleetOrder? = nil) -> UInt64 {
        let request = number(for: connection)
        let fields = order.map { ControlFields(.orders, line: $0.line) } ?? ControlFields()
        supervisor.send(.reportRequest(request: request, path: path), fields: fields)
        return request
    }

    func reportPage(_ request: UInt64, _ status: UInt16, _ page: [UInt8], isLast: Bool) {
        guard let connection = asking[request] else { return }
        if isLast { asking[request] = nil }
        connection.reportPage(status, page, isLast: isLast)
    }

    /// Whether a request is for a connection to another node's admin port.
    static func isDial(_ request: UInt64) -> Bool { request & dialMark != 0 }

    /// Asks for a connection to another node's admin port.
    func dial(_ connection: AdminConnection, node: String) -> UInt64 {
        let request = number(for: connection, mark: Self.dialMark)
        supervisor.send(.dialAdmin(request: request, node: node))
        return request
    }

    /// The connection came, or did not.
    func dialed(_ request: UInt64, _ descriptor: consuming OwnedDescriptor?, code: UInt32) {
        asking.removeValue(forKey: request)?.dialed(descriptor, code: code)
    }

    /// Nobody waits for the answer any more.
    func abandon(_ request: UInt64) { asking[request] = nil }
}
