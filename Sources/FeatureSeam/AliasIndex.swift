// Translates between the names of devices and their aliases, for people. Nothing routes by an alias. Pure.

import PikoDocuments

/// Every name here is TENANT/NAME or NAME. The endpoint DEVICE-ssh has the alias ALIAS-ssh.
package struct AliasIndex: Sendable {
    /// By device.
    package private(set) var aliases: [String: String] = [:]
    /// By alias. Two nodes may have given the same one at once.
    private var devices: [String: Set<String>] = [:]

    package init() {}

    package mutating func set(_ alias: String?, of device: String) {
        if let old = aliases[device] {
            devices[old]?.remove(device)
            if devices[old]?.isEmpty == true { devices[old] = nil }
        }
        aliases[device] = alias
        if let alias { devices[alias, default: []].insert(device) }
    }

    /// The device that has exactly this alias, unless several have it.
    package func device(called alias: String) -> String? { devices[alias].flatMap { $0.count == 1 ? $0.first : nil } }

    /// The device or endpoint that an alias stands for. Nil if there is none, or more than one.
    package func realName(of name: String) -> String? {
        if devices.isEmpty || DeviceAlias.hasDeviceID(name) { return nil }
        let found = Self.beginnings(of: name).flatMap { alias in
            (devices[String(alias)] ?? []).map { $0 + name[alias.endIndex...] }
        }
        return found.count == 1 ? found[0] : nil
    }

    /// The alias of a device or of one of its endpoints.
    package func aliasName(of name: String) -> String? {
        if aliases.isEmpty { return nil }
        for device in Self.beginnings(of: name).reversed() {
            if let alias = aliases[String(device)] { return alias + name[device.endIndex...] }
        }
        return nil
    }

    /// Another device's alias that would make some name ambiguous, as berlin does beside berlin-1.
    package func competitor(of alias: String, for device: String) -> (device: String, alias: String)? {
        let longer = alias + "-"
        let shorter = Set(Self.beginnings(of: alias).map(String.init))
        let found = aliases.filter { $0.key != device && (shorter.contains($0.value) || $0.value.hasPrefix(longer)) }
        return found.min { $0.value < $1.value }.map { (device: $0.key, alias: $0.value) }
    }

    /// The name up to each hyphen behind the tenant, and the whole name.
    private static func beginnings(of name: String) -> [Substring] {
        let start = name.firstIndex(of: "/") ?? name.startIndex
        return name[start...].indices.filter { name[$0] == "-" }.map { name[..<$0] } + [name[...]]
    }
}
