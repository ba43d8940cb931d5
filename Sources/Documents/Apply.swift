// The request and the answer of `piko server apply`.

package import PikoJSON

package struct ApplyRequest: Document {
    /// A `SettingsBundle`.
    package var settings = JSONValue.null
    package var removed: [String] = []
    package var confirmed: [String]?
    package var local: [String]?

    package init() {}

    package mutating func map(_ fields: inout Fields) {
        fields.map("settings", &settings)
        fields.map("remove", &removed, "The keys and sections to remove.")
        fields.optional("confirmed", &confirmed, "Fail unless exactly these patterns lose a guard.")
        fields.optional("local", &local, "The keys of the file that nodes don't share.")
    }
}

package struct ApplyAnswer: Document {
    package var nodes = JSONValue.object([])
    package var skipped: [String] = []
    package var unreachable: [String] = []
    package var failure: String?
    package var changed: [String] = []
    package var dropped: [String]?
    package var unguarded: [String] = []
    package var warnings: [String] = []
    package var report: AccessReport?

    package init() {}

    package mutating func map(_ fields: inout Fields) {
        fields.map("nodes", &nodes, "Each node's complaint. An empty one means that it uses the settings.")
        fields.map("skipped", &skipped, "The keys that each machine has for itself.")
        fields.map("unreachable", &unreachable)
        fields.optional("failure", &failure)
        fields.map("changed", &changed, "The keys that get another value.")
        fields.map("unguarded", &unguarded, "The endpoint patterns that lose a guard, or a part of one.")
        fields.optional("dropped", &dropped, "The port ranges and routes that the new lists leave out.")
        fields.map("warnings", &warnings)
        fields.optional("report", &report)
    }
}
