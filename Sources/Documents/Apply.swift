// The request and the answer of `piko server apply`.

package import PikoJSON

package struct ApplyRequest: Document {
    /// A `SettingsBundle`.
    package var settings = JSONValue.null
    package var removed: [String] = []
    package var confirmed: [String]?
    package var local: [String]?
    package var pruned: [String]?

    package init() {}

    package mutating func map(_ fields: inout Fields) {
        fields.map("settings", &settings)
        fields.map("remove", &removed, "The keys and sections to remove.")
        fields.optional("confirmed", &confirmed, "Change nothing if the settings omit other guards than these.")
        fields.optional("local", &local, "The keys of the file that nodes don't share.")
        fields.optional("prune", &pruned, "The lists that go unless the settings have them.")
    }

    /// Whether the caller has accepted all that the settings leave out.
    package func confirms(_ answer: ApplyAnswer) -> Bool {
        guard let confirmed else { return true }
        return Set(answer.omitted ?? []).isSubset(of: confirmed)
    }
}

/// What differs in one key or owner. Each text is a value or a list's item, with masks.
package struct SettingChange: Document {
    package var key = ""
    package var isNew: Bool?
    package var old: [String] = []
    package var new: [String] = []

    package init() {}

    package mutating func map(_ fields: inout Fields) {
        fields.map("key", &key)
        fields.optional("added", &isNew, "Set for a new tenant or user.")
        fields.map("old", &old, "The values that go.")
        fields.map("new", &new, "The values that come.")
    }
}

/// The shared lists, as a file has them. One that is not set is left out.
package struct SharedLists: Document {
    package var routes: [JSONValue]?
    package var ports: [JSONValue]?
    package var rules: [JSONValue]?
    package var endpoints: [JSONValue]?
    package var warnings: [String] = []

    package init() {}

    package mutating func map(_ fields: inout Fields) {
        fields.optional("routes", &routes)
        fields.optional("ports", &ports)
        fields.optional("rules", &rules)
        fields.optional("endpoints", &endpoints, "In place of rules, if the list has that older key.")
        fields.map("warnings", &warnings)
    }
}

package struct ApplyAnswer: Document {
    package var nodes = JSONValue.object([])
    package var skipped: [String] = []
    package var unreachable: [String] = []
    package var failure: String?
    package var changed: [String] = []
    package var changes: [SettingChange]?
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
        fields.optional("changes", &changes)
        fields.map("unguarded", &unguarded, "The endpoint patterns that lose a guard, or a part of one.")
        fields.optional("omitted", &omitted, "The guards and keys that go because the settings leave them out.")
        fields.optional("dropped", &dropped, "The port ranges and routes that the new lists leave out.")
        fields.map("warnings", &warnings)
        fields.optional("report", &report)
    }
}
