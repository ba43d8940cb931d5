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
        fields.optional("confirmed", &confirmed, "Change nothing if the settings omit other guards than these.")
        fields.optional("local", &local, "The keys of the file that nodes don't share.")
    }

    /// Whether the caller has accepted all that the settings leave out.
    package func confirms(_ answer: ApplyAnswer) -> Bool {
        guard let confirmed else { return true }
        return Set(answer.omitted ?? []).isSubset(of: confirmed)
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
    package var omitted: [String]?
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
        fields.optional("omitted", &omitted, "The guards and keys that go because the settings leave them out.")
        fields.optional("dropped", &dropped, "The port ranges and routes that the new lists leave out.")
        fields.map("warnings", &warnings)
        fields.optional("report", &report)
    }
}
