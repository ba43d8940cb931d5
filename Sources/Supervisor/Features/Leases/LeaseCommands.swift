// What operators see of routes and claims (`piko server status routes`), and `piko server release`.

import PikoBase
import PikoConfig
import PikoControl
import PikoGossip
import PikoJSON
import PikoOwners
import PikoServerSettings
import PikoTelemetry

/// The operator's view of the leases.
struct LeaseCommands {
    let leases: LeaseKeeper
    let lifecycle: Lifecycle
    let log: Logger

    /// The configured routes, then the claimed hosts and ports.
    var report: JSONValue {
        let config = leases.config
        var rows = config.proxy.routes.map { Self.row($0, endpoint: $0.endpointID) }
        for tenant in config.upstream.tenants { rows += tenant.routes.map { Self.row($0, endpoint: "\(tenant.id)/\($0.endpointID)") } }
        let held = leases.store.book.records.values.filter { !$0.isReleased }.sorted { $0.name < $1.name }
        return .array(rows + held.map(row))
    }

    private static func row(_ type: String, _ name: String, _ endpoint: String, _ state: String, _ more: [JSONMember]) -> JSONValue {
        let tenant = NameSearch.tenant(endpoint)
        let texts: [(String, String)] = [
            ("type", type), ("name", name), ("endpoint", NameSearch.ownName(endpoint)), ("tenant", tenant), ("state", state),
        ]
        return .object(texts.filter { !$0.1.isEmpty }.map { JSONMember($0.0, .string($0.1)) } + more)
    }

    private static func row(_ route: HostRoute, endpoint: String) -> JSONValue {
        row("route", route.host + route.path, endpoint, "configured", route.stripsPath ? [JSONMember("strip_path", .bool(true))] : [])
    }

    private func row(_ lease: Lease) -> JSONValue {
        let isBlocked = leases.policy.objection(to: lease.name, of: lease.endpoint.text, isNew: false) != nil
        let state = isBlocked ? "blocked" : leases.facts.holds(.use(lease.name)) ? "active" : "held"
        let now = LeaseStore.now
        var more = [JSONMember("age_seconds", .integer(Int64((now - min(now, lease.granted)) / 1_000)))]
        if state != "active" { more.append(JSONMember("held_until", .string(Timestamp.text(unixSeconds: lease.heldUntil)))) }
        return Self.row(lease.name.isPort ? "port" : "host", lease.name.text, lease.endpoint.text, state, more)
    }

    func logRelease(of lease: Lease) {
        log.info(.server, "claim released") {
            $0.field("claim", lease.name.phrase)
            $0.field("endpoint-id", lease.endpoint.text)
        }
    }

    /// Frees the request's host and port on all nodes. Changes nothing if one of them is not claimed.
    func release(_ request: JSONValue) -> JSONValue {
        func failure(_ text: String) -> JSONValue { .object([JSONMember("error", .string(text))]) }
        guard lifecycle.machine.isServing, !lifecycle.isFrozen else { return failure("the node is \(lifecycle.machine.stateName)") }
        var names: [ClaimName] = []
        for member in ["host", "port"] {
            guard let text = request[member]?.string else { continue }
            guard let name = ClaimName(text), name.isPort == (member == "port") else { return failure("\"\(text)\" is not a \(member)") }
            guard leases.store.book[name] != nil else {
                return failure("nobody has claimed \(name.phrase); list the claims with piko server status routes")
            }
            names.append(name)
        }
        let released = leases.store.change { book, now in names.compactMap { book.release($0, now: now) } }
        leases.flush()
        let unsaved = leases.store.file.saveNow()
        for lease in released { logRelease(of: lease) }
        if let unsaved { return failure("released, but a restart could undo it: \(unsaved); fix server.state_dir") }
        let rows = released.map { Self.row($0.name.isPort ? "port" : "host", $0.name.text, $0.endpoint.text, "", []) }
        return .object([JSONMember("released", .array(rows))])
    }
}
