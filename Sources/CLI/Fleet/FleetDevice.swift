// How `piko fleet` selects and prints devices.

internal import PikoBase
internal import PikoConfig
internal import PikoDocuments
internal import PikoFleet
internal import PikoJSON

extension DeviceView {
    /// Whether the device's report has arrived, so that it can take orders.
    var takesOrders: Bool { !instances.isEmpty }

    var hasFailedLastOrder: Bool { lastOrder?.text("state") == "failed" }

    /// The alias with its tenant, like `key`.
    var aliasKey: String? { alias.map { alias in tenant.map { "\($0)/\(alias)" } ?? alias } }

    func isCalled(_ text: String) -> Bool { [name, key, alias, aliasKey].contains(text) }

    /// The error for a name or alias that these devices share.
    static func ambiguity(of name: String, among devices: [DeviceView]) -> String {
        let hasOneOwner = Set(devices.map(\.tenant)).count == 1
        let advice =
            hasOneOwner
            ? "several devices have this alias; rename one with piko fleet name"
            : "several tenants have it; add --tenant-id or --without-tenant"
        return "\(VisibleText.escaping(name)): \(advice)"
    }

    func matches(_ config: FleetToolConfig, now: UInt64) -> Bool {
        if config.isWithoutTenant || !config.tenant.isEmpty, tenant ?? "" != config.tenant { return false }
        if !config.devices.isEmpty, !config.devices.contains(where: isCalled) { return false }
        if !config.state.isEmpty, config.state != state.rawValue { return false }
        if config.expiresWithin > .zero {
            guard !isEnrolled, let tokenExpiry else { return false }
            if tokenExpiry > Int64(clamping: now) + config.expiresWithin.components.seconds { return false }
        }
        return config.labels.map(DeviceConfig.parts).allSatisfy { labels[$0.name] == $0.value }
    }

    /// A line of the list. `isFlat`: lists become text, for a table or CSV.
    func row(isFlat: Bool, hasTenants: Bool) -> JSONValue {
        let shown = DeviceDocument(view: self)
        let row = JSONValue(fields: [
            "name": name.json,
            "tenant": hasTenants ? .string(tenant ?? "") : nil,
            "status": state.json,
            "last_seen": shown.lastSeen.json,
            "version": version.json,
            "host": host.json,
            "address": address.json,
            "node": node.json,
            "token_expires": shown.tokenExpires.json,
            "config": config.json,
            "endpoints": isFlat ? .string(endpoints.joined(separator: " ")) : endpoints.json,
            "labels": isFlat ? .string(labels.pairs.map { "\($0.name)=\($0.value)" }.joined(separator: " ")) : labels.json,
            "alias": alias.json,
            "update": (updateReport?.summary).json,
        ])
        return isFlat ? row.visible : row
    }

    /// Everything that is known.
    var details: JSONValue {
        row(isFlat: false, hasTenants: tenant != nil)
            .updating(fields: ["enrolled": isEnrolled.json, "jti": tokenID?.json, "allows": allows?.json, "last_order": lastOrder])
            .updating(fields: ["update": DeviceDocument(view: self).update.json])
            .updating(fields: ["warning": isUnsaved == true ? .string("its identity is not saved: \(Self.unsavedAdvice)") : nil])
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
