// Finds the one meaning of a name: a tenant, else a user, else a device, else the plain text.

import PikoBase
import PikoControl
import PikoDocuments
import PikoFeatureSeam
import PikoHelperJobs
import PikoOwners
import PikoServerSettings

/// Reads the node's tenants, users and devices.
struct SubjectResolver {
    struct Meaning {
        var subject = HistorySubject()
        var terms = SubjectTerms()
        /// When the name's present owner was created. Nil if that says nothing about the start of its history.
        var created: UnixTime?
    }

    /// Finds the keys of the devices with a name or alias.
    typealias DeviceSearch = (_ name: String, _ done: @escaping ([String]) -> Void) -> Void

    let parts: any FeatureParts
    let owners: any FeatureOwners
    let findDevices: DeviceSearch

    private static let examplesMax = 5

    func resolve(_ name: String, isLiteral: Bool, done: @escaping (Result<Meaning, Refusal>) -> Void) {
        if name.isEmpty { return done(.success(Meaning())) }
        if isLiteral { return done(.success(text(name))) }
        if let tenant = tenant(named: name) {
            return done(.success(meaning(.tenant, name, SubjectTerms(tenant: name), created: Self.start(of: tenant))))
        }
        let users = owners.index.users(named: name).first.map { [$0] } ?? owners.index.users(withEmail: name)
        if users.count > 1 { return done(.failure(Self.ambiguity(of: name, "users", users.map(\.name)))) }
        if let user = users.first {
            let terms = SubjectTerms(user: user.name, email: user.email)
            return done(.success(meaning(.user, user.name, terms, created: Self.start(of: user))))
        }
        findDevices(name) { devices in
            if devices.count > 1 { return done(.failure(Self.ambiguity(of: name, "devices", devices))) }
            // An alias also stands for the start of its device's endpoints.
            guard let device = devices.first ?? parts.aliases.realName(of: name) else { return done(.success(text(name))) }
            done(.success(meaning(.device, device, SubjectTerms(device: device), created: startOfOwner(of: device))))
        }
    }

    private func text(_ name: String) -> Meaning {
        var found = meaning(.text, name, SubjectTerms(text: name), created: startOfOwner(of: name))
        let isNode = name == parts.nodeID || parts.records.roster[name] != nil
        found.subject.isKnown = isNode || parts.hasAgent(of: name) || owners.index.fleets.contains(name) || user(asVisitor: name) != nil
        return found
    }

    private func meaning(_ kind: HistorySubject.Kind, _ name: String, _ terms: SubjectTerms, created: UnixTime?) -> Meaning {
        var subject = HistorySubject()
        subject.kind = kind
        subject.name = name
        return Meaning(subject: subject, terms: terms, created: created)
    }

    private func tenant(named name: String) -> TenantConfig? { parts.config.upstream.tenants.first { $0.id == name } }

    private func user(asVisitor name: String) -> User? {
        guard name.hasPrefix(VisitReport.userPrefix) else { return nil }
        return owners.index.users(named: String(name.dropFirst(VisitReport.userPrefix.count))).first
    }

    /// For an endpoint, a device, or a visitor who is a user.
    private func startOfOwner(of name: String) -> UnixTime? {
        if let user = user(asVisitor: name) { return Self.start(of: user) }
        guard let word = OwnerName.firstWord(of: name) else { return tenant(named: NameSearch.tenant(name)).flatMap(Self.start) }
        return owners.index.users(named: word).first.flatMap(Self.start)
    }

    /// An adopted or imported tenant is older than its record.
    private static func start(of tenant: TenantConfig) -> UnixTime? {
        tenant.isAdopted || tenant.created == 0 ? nil : UnixTime(seconds: Int64(tenant.created))
    }

    private static func start(of user: User) -> UnixTime? { user.created == 0 ? nil : UnixTime(seconds: Int64(clamping: user.created)) }

    private static func ambiguity(of name: String, _ noun: String, _ names: [String]) -> Refusal {
        let examples = names.prefix(examplesMax).joined(separator: ", ") + (names.count > examplesMax ? " and more" : "")
        return Refusal(.conflict, field: "subject", VisibleText.escaping("\(name) stands for several \(noun); name one of \(examples)"))
    }
}

extension FeatureParts {
    /// At any node.
    func hasAgent(of endpoint: String) -> Bool { routes.localCount(endpoint) > 0 || !routes.remoteNodes(of: endpoint).isEmpty }
}
