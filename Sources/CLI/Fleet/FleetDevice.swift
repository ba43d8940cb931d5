// One agent in the inventory, merged from what several nodes know of it.

internal import PikoBase
internal import PikoConfig
internal import PikoJSON
internal import PikoTelemetry

/// A device, or another agent.
struct FleetDevice {
    /// TENANT/NAME, or NAME.
    let key: String
    private(set) var facts: JSONValue
    /// The node that has it, or had it last.
    private(set) var node: String
    private(set) var isOnline: Bool
    private var lastSeen: Int64
    private var instances: [String]
    private var endpoints: [String]

    init(_ facts: JSONValue, node: String) {
        key = (facts["tenant"]?.string.map { $0 + "/" } ?? "") + facts.text("name")
        self.facts = facts
        self.node = node
        isOnline = facts["online"] == .bool(true)
        lastSeen = facts["last_seen"]?.integer ?? 0
        instances = facts["instances"]?.allStrings ?? []
        endpoints = facts["endpoints"]?.allStrings ?? []
    }

    /// Prefers a node that has the device now, and then the latest news.
    mutating func merge(_ other: FleetDevice) {
        let before = self
        if (other.isOnline ? 1 : 0, other.lastSeen) > (isOnline ? 1 : 0, lastSeen) { self = other }
        guard before.isOnline, other.isOnline else { return }
        instances = Set(before.instances + other.instances).sorted()
        endpoints = Set(before.endpoints + other.endpoints).sorted()
    }

    var isEnrolled: Bool { facts["enrolled"] == .bool(true) }
    /// Whether the device's report has arrived, so that it can take orders.
    var takesOrders: Bool { !instances.isEmpty }
    var status: String { instances.count > 1 ? "duplicate" : isOnline ? "online" : "offline" }

    func isCalled(_ name: String) -> Bool { name == key || name == facts.text("name") }

    func matches(_ config: FleetToolConfig, now: UInt64) -> Bool {
        if config.isWithoutTenant || !config.tenant.isEmpty, facts.text("tenant") != config.tenant { return false }
        if !config.devices.isEmpty, !config.devices.contains(where: isCalled) { return false }
        if !config.state.isEmpty, config.state != status { return false }
        if config.expiresWithin > .zero {
            guard !isEnrolled, let expiry = facts["expires"]?.integer else { return false }
            if expiry > Int64(clamping: now) + config.expiresWithin.components.seconds { return false }
        }
        return config.labels.map(DeviceConfig.parts).allSatisfy { facts["labels"]?[$0.name]?.string == $0.value }
    }

    /// A line of the list. `isFlat`: lists become text, for a table or CSV.
    func row(isFlat: Bool, hasTenants: Bool) -> JSONValue {
        func time(_ seconds: Int64?) -> JSONValue { seconds.map { .string(Timestamp.text(unixSeconds: UInt64(clamping: $0))) } ?? .null }
        let labels = facts["labels"]?.allMembers ?? []
        let row = JSONValue(fields: [
            "name": facts["name"], "tenant": hasTenants ? .string(facts.text("tenant")) : nil, "status": .string(status),
            "last_seen": time(isOnline ? nil : lastSeen), "version": facts["version"], "host": .string(facts.text("host")),
            "address": facts["address"], "node": .string(node), "token_expires": time(facts["expires"]?.integer),
            "config": .string(facts.text("config")),
            "endpoints": isFlat ? .string(endpoints.joined(separator: " ")) : JSONValue(strings: endpoints),
            "labels": isFlat ? .string(labels.map { "\($0.name)=\($0.value.string ?? "")" }.joined(separator: " ")) : .object(labels),
        ])
        return isFlat ? row.visible : row
    }

    /// Everything that is known.
    var details: JSONValue {
        let more = JSONValue(fields: [
            "enrolled": .bool(isEnrolled), "jti": facts["jti"], "allows": facts["allows"],
            "last_order": facts["order"] == .null ? nil : facts["order"],
        ])
        return row(isFlat: false, hasTenants: facts["tenant"] != nil).updating(more.allMembers)
    }
}

extension JSONValue {
    /// The row with control characters written out, because CSV may go to a terminal.
    var visible: JSONValue {
        let members = allMembers
        guard members.contains(where: { $0.value.string?.isPrintableASCII == false }) else { return self }
        return .object(members.map { JSONMember($0.name, $0.value.string.map { .string(VisibleText.escaping($0)) } ?? $0.value) })
    }
}
