// What nodes tell each other about their devices. Does no I/O.

import PikoControl
import PikoDocuments
import PikoFeatureSeam
import PikoJSON
import PikoServerSettings
import PikoText

enum DeviceList {
    private static let isOnline: UInt8 = 1
    private static let isMatch: UInt8 = 2
    private static let isDuplicate: UInt8 = 4
    private static let isRevoked: UInt8 = 8

    /// A line for each device that matches or is online: a digit with those bits, the key, a tab, and one of its agent processes.
    static func index(
        _ entries: [String: InventoryPage.Entry], tenant: String?, _ query: ListQuery, revoked: InventoryPage.Check = { _, _ in false },
        alias: (String) -> String? = { _ in nil }
    ) -> [UInt8] {
        var text: [UInt8] = []
        let prefix = tenant.map { $0 + "/" } ?? ""
        for (key, entry) in entries where key.hasPrefix(prefix) {
            var bits = (entry.tunnels.isEmpty ? 0 : isOnline) | (entry.instances.count > 1 ? isDuplicate : 0)
            if query.matches([key, alias(key) ?? ""]) || query.finds(in: entry.facts) && query.matches(texts(entry)) {
                bits |= isMatch
            }
            if bits == 0 { continue }
            if revoked(key, entry) { bits |= isRevoked }
            text.append(0x30 | bits)
            text += key.utf8
            text.append(0x09)
            text += (entry.instances.keys.first ?? "").utf8.lazy.filter { $0 > 0x20 }
            text.append(0x0A)
        }
        return text
    }

    private static func texts(_ entry: InventoryPage.Entry) -> [String] {
        let view = DeviceView(JSONValue(document: entry.facts) ?? .null)
        return [view.host, view.address, view.version] + view.labels.pairs.flatMap { [$0.name, $0.value] } + view.endpoints
    }

    /// A device's name is its subject. Another agent is called SUBJECT@ADDRESS.
    static func hasAgent(lockedOutBy revoked: Revocation, in entries: [String: InventoryPage.Entry]) -> Bool {
        let sought = Array(revoked.value.utf8)
        return entries.contains { key, entry in
            guard revoked.tenant.isEmpty || revoked.tenant == NameSearch.tenant(key) else { return false }
            if revoked.part == .subject {
                let name = NameSearch.ownName(key)
                return name[..<(name.lastIndex(of: "@") ?? name.endIndex)] == revoked.value
            }
            guard entry.facts.firstRange(of: sought) != nil else { return false }
            return DeviceView(JSONValue(document: entry.facts) ?? .null).tokenID == revoked.value
        }
    }

    /// The online devices that need this enrolment token at their next start. An offline entry may be the name of an earlier start.
    static func unsaved(enrolledWith token: Revocation, in entries: [String: InventoryPage.Entry]) -> [String] {
        let sought = Array("\"unsaved\":true".utf8)
        return entries.compactMap { key, entry in
            guard entry.enrolment == token.value, !entry.tunnels.isEmpty else { return nil }
            guard token.tenant.isEmpty || token.tenant == NameSearch.tenant(key) else { return nil }
            return entry.facts.firstRange(of: sought) == nil ? nil : key
        }
    }

    /// The matching devices in the indexes of several nodes.
    static func keys(in indexes: [[UInt8]], state wanted: String?) -> [String] {
        var devices: [String: (bits: UInt8, instance: ArraySlice<UInt8>)] = [:]
        for line in indexes.flatMap({ $0.split(separator: 0x0A) }) {
            guard let bits = line.first, let tab = line.dropFirst().firstIndex(of: 0x09) else { continue }
            let (key, instance) = (String(decoding: line[..<tab].dropFirst(), as: UTF8.self), line[(tab + 1)...])
            var device = devices[key] ?? (0, instance)
            if device.instance.isEmpty { device.instance = instance }
            device.bits |= bits | (instance.isEmpty || instance == device.instance ? 0 : isDuplicate)
            devices[key] = device
        }
        return devices.compactMap { key, device in
            guard device.bits & isMatch != 0 else { return nil }
            let state = DeviceState(
                isOnline: device.bits & isOnline != 0, isDuplicate: device.bits & isDuplicate != 0, isRevoked: device.bits & isRevoked != 0)
            if let wanted, wanted != state.rawValue { return nil }
            return key
        }
    }

    /// One node's view of a device.
    static func facts(_ entry: InventoryPage.Entry, isRevoked: Bool = false) -> JSONValue {
        (JSONValue(document: entry.currentFacts) ?? .null).updating(fields: [
            "order": .null, "last_seen": .count(entry.seen), "online": .bool(!entry.tunnels.isEmpty),
            "instances": JSONValue(strings: Array(entry.instances.keys.prefix(2))), "revoked": isRevoked ? .bool(true) : nil,
        ])
    }
}
