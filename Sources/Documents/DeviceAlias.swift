// The name that an operator gives a device.

import PikoJSON
import PikoText

package struct DeviceAlias: RequestDocument {
    package var alias = ""

    private static let lengths = 1...40
    /// The last word of a device's name, which comes from its key.
    private static let deviceIDLength = 20

    package init() {}

    package mutating func map(_ fields: inout Fields) {
        fields.map("alias", &alias, "A name for people, such as berlin-1. It never routes.")
        fields.require(Self.isWellFormed(alias), field: "alias", "must be 1 to 40 of a-z, 0-9 and inner hyphens")
        fields.require(!Self.hasDeviceID(alias), field: "alias", "has a word of 20 characters, as a device's own name does; shorten it")
    }

    /// Whether the name may be a device's own. No alias looks like that, so none can hide a device.
    package static func hasDeviceID(_ name: String) -> Bool {
        let own: Substring = name.split(separator: "/").last ?? ""
        let words: [Substring] = own.split(separator: "-")
        return words.dropFirst().contains { $0.utf8.count == deviceIDLength }
    }

    private static func isWellFormed(_ text: String) -> Bool {
        guard lengths.contains(text.utf8.count), !text.hasPrefix("-"), !text.hasSuffix("-") else { return false }
        return text == text.lowercased() && text.utf8.allSatisfy { ASCII.isAlphanumeric($0, or: "-") }
    }
}

package struct AliasList: Document {
    private var aliases = Labels()

    package init() {}

    package init(aliases: [String: String]) {
        self.aliases.json = .object(aliases.sorted { $0.key < $1.key }.map { JSONMember($0.key, .string($0.value)) })
    }

    package mutating func map(_ fields: inout Fields) {
        fields.map("aliases", &aliases, "By device. At a tenant, both names start with TENANT/.")
    }
}

/// The answer to a change of an alias.
package struct NamedDevice: ChangeAnswer {
    package var device = DeviceDocument()
    package var receipt = Receipt()

    package init() {}

    package mutating func map(_ fields: inout Fields) {
        device.map(&fields)
        receipt.map(&fields)
    }
}
