// What nodes tell each other about their devices, and how those views merge. Does no I/O.

import PikoJSON

enum DeviceList {
    static let states = ["online", "offline", "duplicate"]

    private static let isOnline: UInt8 = 1
    private static let isMatch: UInt8 = 2
    private static let isDuplicate: UInt8 = 4

    /// A line for each device that matches or is online: a digit with those bits, the key, a tab, and one of its agent processes.
    static func index(_ entries: [String: InventoryPage.Entry], tenant: String?, _ query: ListQuery) -> [UInt8] {
        var text: [UInt8] = []
        let prefix = tenant.map { $0 + "/" } ?? ""
        for (key, entry) in entries where key.hasPrefix(prefix) {
            var bits = (entry.tunnels.isEmpty ? 0 : isOnline) | (entry.instances.count > 1 ? isDuplicate : 0)
            if query.search.isEmpty || query.matches([key]) || query.finds(in: entry.facts) && query.matches(texts(entry)) {
                bits |= isMatch
            }
            if bits == 0 { continue }
            text.append(0x30 | bits)
            text += key.utf8
            text.append(0x09)
            text += (entry.instances.keys.first ?? "").utf8.lazy.filter { $0 > 0x20 }
            text.append(0x0A)
        }
        return text
    }

    private static func texts(_ entry: InventoryPage.Entry) -> [String] {
        let facts = JSONValue(document: entry.facts) ?? .null
        let labels = (facts["labels"]?.allMembers ?? []).flatMap { [$0.name, $0.value.string ?? ""] }
        return ["host", "address", "version"].map(facts.text) + labels + (facts["endpoints"]?.allStrings ?? [])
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
            let state = state(isOnline: device.bits & isOnline != 0, isDuplicate: device.bits & isDuplicate != 0)
            return device.bits & isMatch != 0 && wanted ?? state == state ? key : nil
        }
    }

    private static func state(isOnline: Bool, isDuplicate: Bool) -> String { isDuplicate ? "duplicate" : isOnline ? "online" : "offline" }

    /// One node's view of a device.
    static func facts(_ entry: InventoryPage.Entry) -> JSONValue {
        (JSONValue(document: entry.currentFacts) ?? .null).updating(fields: [
            "order": .null, "last_seen": .count(entry.seen), "online": .bool(!entry.tunnels.isEmpty),
            "instances": JSONValue(strings: Array(entry.instances.keys.prefix(2))),
        ])
    }

    /// The API's form. It prefers the nodes that have the device now, and then the latest news.
    static func merged(_ views: [(node: String, facts: JSONValue)]) -> JSONValue? {
        let online = views.filter { $0.facts["online"] == .bool(true) }
        guard let best = (online.isEmpty ? views : online).max(by: { $0.facts.number("last_seen") < $1.facts.number("last_seen") })
        else { return nil }
        func all(_ name: String) -> Set<String> { Set((online + [best]).flatMap { $0.facts[name]?.allStrings ?? [] }) }
        let facts = best.facts
        return JSONValue(fields: [
            "name": .string(facts.text("name")), "tenant": .text(facts["tenant"]?.string),
            "state": .string(state(isOnline: !online.isEmpty, isDuplicate: all("instances").count > 1)),
            "enrolled": .bool(facts["enrolled"] == .bool(true)),
            "last_seen": .time(online.isEmpty ? UInt64(facts.number("last_seen")) : nil), "node": .string(best.node),
            "version": .string(facts.text("version")), "host": .string(facts.text("host")), "address": .string(facts.text("address")),
            "config": .string(facts.text("config")),
            "token_expires": .time(facts["expires"]?.integer.map { UInt64(clamping: $0) }),
            "endpoints": JSONValue(strings: all("endpoints").sorted()), "labels": .object(facts["labels"]?.allMembers ?? []),
        ])
    }
}
