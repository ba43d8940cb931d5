// What the supervisor sends to the helpers for certificates. A supervisor may start the helper of another release, so the JSON names stay.

package import PikoJSON

/// The input of `piko acme-order`.
package struct CertificateJob: Equatable, Sendable {
    package enum Task: Sendable {
        case order
        /// Ask the CA when to renew (RFC 9773).
        case check
    }

    package var task: Task
    package var name: String
    package var directory: String
    /// The CAs that verify the directory's HTTPS, as PEM. Empty: the system's.
    package var roots = ""
    package var email = ""
    package var bindingID = ""
    package var bindingKey = ""
    package var accountKey = ""
    /// Empty until the account is registered.
    package var accountURL = ""
    /// The order to continue. Empty: place a new one.
    package var orderURL = ""
    /// The new certificate's key.
    package var key = ""
    /// The RFC 9773 name of the certificate in use, if there is one.
    package var currentID = ""
    package var hasHook = false
    /// The preferred one first.
    package var challenges: [ChallengeKind] = []

    package init(_ task: Task, name: String, directory: String) { (self.task, self.name, self.directory) = (task, name, directory) }

    private static var texts: [(String, WritableKeyPath<Self, String>)] {
        [
            ("name", \.name), ("directory", \.directory), ("roots", \.roots), ("email", \.email), ("eab_id", \.bindingID),
            ("eab_key", \.bindingKey), ("account_key", \.accountKey), ("account", \.accountURL), ("order", \.orderURL), ("key", \.key),
            ("current", \.currentID),
        ]
    }

    /// Fails if a member is missing.
    package init?(_ json: JSONValue) {
        guard case .bool(let isCheck)? = json["check"], case .bool(let hasHook)? = json["hook"], let kinds = json["challenges"] else {
            return nil
        }
        self.init(isCheck ? .check : .order, name: "", directory: "")
        self.hasHook = hasHook
        challenges = kinds.allStrings.compactMap(ChallengeKind.init)
        for (member, path) in Self.texts {
            guard let text = json[member]?.string else { return nil }
            self[keyPath: path] = text
        }
    }

    package var json: JSONValue {
        JSONValue(fields: [
            "check": .bool(task == .check), "hook": .bool(hasHook), "challenges": .init(strings: challenges.map(\.rawValue)),
        ])
        .updating(Self.texts.map { JSONMember($0, .string(self[keyPath: $1])) })
    }
}

/// The input of `piko acme-dns`. Each message replaces all records.
package struct ChallengeRecords: Equatable, Sendable {
    /// The name server's own name.
    package var server = ""
    /// The TXT values for each domain.
    package var values: [String: [String]] = [:]

    package init() {}

    package init(_ json: JSONValue) {
        server = json.text("server")
        for domain in json["domains"]?.allMembers ?? [] { values[domain.name] = domain.value.allStrings }
    }

    package var json: JSONValue {
        JSONValue(fields: ["server": .string(server), "domains": .object(values.map { JSONMember($0, JSONValue(strings: $1)) })])
    }
}
