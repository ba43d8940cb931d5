// Joins the guards of the lists of ports that several nodes have applied at once. Pure.

import PikoJSON
import PikoServerSettings

/// Each list is the JSON of a `SettingsBundle`, with keys such as "proxy.ports.0.bind_addr".
enum ConflictingPorts {
    static let path = "proxy.ports"

    private struct Port {
        /// The start of its keys.
        let prefix: String
        let numbers: ClosedRange<UInt16>
        let texts: [String: [String]]

        subscript(key: String) -> [String] { texts[prefix + key] ?? [] }

        func overlaps(_ other: Port) -> Bool {
            numbers.overlaps(other.numbers) && (self["protocol"] == ["udp"]) == (other["protocol"] == ["udp"])
        }
    }

    /// The winner's ports, each with the guards that any list gives its numbers.
    static func guarding(_ winner: JSONValue, like lists: [JSONValue]) -> JSONValue {
        var texts = texts(of: winner)
        if texts.isEmpty { return winner }
        let conflicts = lists.filter { $0 != winner }.flatMap(ports)
        for port in ports(of: winner) {
            let same = [port] + conflicts.filter(port.overlaps)
            for key in ["access.allow", "access.deny"] {
                let blocks = StrictestValue.of(same.map { JSONValue(strings: $0[key]) }, at: key).allStrings
                if !blocks.isEmpty { texts[port.prefix + key] = blocks }
            }
            let sparesTenants = port["route"] == ["sni"] && same.contains { $0["tenants"] == ["public"] }
            if sparesTenants { texts[port.prefix + "tenants"] = ["public"] }
            let lacksAuthority = same.contains { !$0["tls.client_cas"].isEmpty && $0["tls.client_cas"] != port["tls.client_cas"] }
            if lacksAuthority { texts[port.prefix + "access.allow"] = StrictestValue.nobody }
        }
        let members = texts.sorted { $0.key < $1.key }.map { JSONMember($0.key, JSONValue(strings: $0.value)) }
        return JSONValue(fields: ["version": winner["version"], "values": .object(members), "files": winner["files"]])
    }

    private static func texts(of list: JSONValue) -> [String: [String]] {
        Dictionary((list["values"]?.allMembers ?? []).map { ($0.name, $0.value.allStrings) }) { $1 }
    }

    private static func ports(of list: JSONValue) -> [Port] {
        let texts = texts(of: list)
        return texts.keys.filter { $0.hasSuffix(".bind_addr") }.sorted().compactMap { key in
            guard let text = texts[key]?.first, let address = try? PortRange(settingText: text) else { return nil }
            return Port(prefix: String(key.dropLast("bind_addr".count)), numbers: address.numbers, texts: texts)
        }
    }
}
