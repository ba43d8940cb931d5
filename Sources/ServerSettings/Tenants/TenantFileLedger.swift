// Which file of `upstream.tenants_dir` owns each tenant name, domain and routed host. A name stays with its owner until that file gives it
// up, also over a restart. If several files claim a tenant name or a domain that has no owner, none gets it.

import PikoConfig
import PikoJSON
import PikoMemory

/// The owners, and the verdicts that follow from them.
package struct TenantFileLedger: Equatable {
    /// The record in the state folder.
    package static let fileName = "tenant-names.jsonl"

    enum Kind: String {
        case tenant, domain, route
        /// The domain of a public URL. Tenants may share one; the record then names one of them.
        case url
    }

    struct Name: Hashable {
        var kind: Kind
        var text: String

        func holding(of tenant: String) -> Holding? {
            switch kind {
            case .tenant: nil
            case .domain: Holding(.domain, "*." + text, of: .tenant(tenant))
            case .route: Holding(.route, text, of: .tenant(tenant))
            case .url: Holding(.publicURL, "*." + text, of: .tenant(tenant))
            }
        }
    }

    /// A name that a file claims and doesn't get.
    package struct Refusal: Equatable {
        var message: String
        /// Set if the name is a domain that has no owner.
        var disputedDomain: String?

        /// A dispute closes only its domain. With `infer_tenant`, that domain's requests would still find the tenant.
        func rejectsFile(_ config: ServerConfig) -> Bool { disputedDomain == nil || config.proxy.infersTenant }
    }

    private var files: [Name: String] = [:]

    package init() {}

    static func names(of tenant: TenantConfig) -> [Name] {
        [Name(kind: .tenant, text: tenant.id)] + tenant.domains.map { Name(kind: .domain, text: $0.lowercased()) }
    }

    /// The names that can collide without being equal. `RouteCheck` has the rules.
    private static func hosts(of tenant: TenantConfig) -> [Name] {
        tenant.routes.map { Name(kind: .route, text: $0.host) } + [url(of: tenant)].compactMap(\.self)
    }

    private static func url(of tenant: TenantConfig) -> Name? {
        PublicHost(url: tenant.publicURL).domain.map { Name(kind: .url, text: $0) }
    }

    /// The file's tenant is in effect.
    package mutating func grant(_ tenant: TenantConfig, to file: String) {
        for name in Self.names(of: tenant) { files[name] = file }
        for name in Self.hosts(of: tenant) where files[name] == nil { files[name] = file }
    }

    /// Adds the recorded names of the tenants that the map lacks, because their files are rejected.
    package func complete(_ owners: inout OwnerMap) {
        // Domains come before public URLs, which other tenants may share.
        for (name, file) in files.sorted(by: { $0.key.kind == .domain && $1.key.kind != .domain }) {
            guard let tenant = TenantFile.tenant(of: file), !owners.configured.contains(.tenant(tenant)) else { continue }
            if name.kind == .route, !owners.routes(named: name.text).isEmpty || owners.server.key(of: name.text) != nil { continue }
            if let holding = name.holding(of: tenant) { owners.configured.add(holding) }
        }
    }

    /// Only the names of these files.
    package func keeping(_ kept: Set<String>) -> TenantFileLedger {
        var part = TenantFileLedger()
        if !kept.isEmpty { part.files = files.filter { kept.contains($0.value) } }
        return part
    }

    package func without(_ file: String) -> TenantFileLedger { keeping(Set(files.values).subtracting([file])) }

    /// Why a stored tenant would take one of these names, or nil.
    package func objection(to tenant: TenantConfig, _ config: ServerConfig) -> String? {
        if files.isEmpty { return nil }
        for name in Self.names(of: tenant) {
            if let file = files[name] { return "\(file) has an error, but keeps \"\(name.text)\"; mend or remove that file" }
        }
        var owners = OwnerMap(server: config)
        complete(&owners)
        return RouteCheck.conflict(of: Owner(tenant), in: owners)
    }

    package func hasRoute(for host: String, in file: String) -> Bool { files[Name(kind: .route, text: host)] == file }

    package func file(ofTenant id: String) -> String? { files[Name(kind: .tenant, text: id)] }

    /// Removes the file's new routes and domains that cover a held name, and returns a message for each. The rest applies: another
    /// owner must not be able to hold up a new key or a suspension.
    package func withhold(_ held: () -> OwnerMap, from tenant: inout TenantConfig, in file: String, _ config: ServerConfig) -> [String] {
        var messages: [String] = []
        func isHeld(_ name: Name, _ holding: Holding?) -> Bool {
            guard files[name] != file, let holding, let overlap = held().overlap(of: holding) else { return false }
            let noun = name.kind.rawValue
            var remedy = overlap.competitor.user != nil ? "take the name from the user" : "free the host with piko server release"
            if name.kind == .route, !held().routes(for: name.text).isEmpty { remedy = "move it to proxy.routes" }
            let message = "\(overlap.key): \(overlap.reason), so the file applies without that \(noun); remove the \(noun), or \(remedy)"
            if !messages.contains(message) { messages.append(message) }
            return true
        }
        let id = tenant.id
        func isHeld(_ name: Name) -> Bool { isHeld(name, name.holding(of: id)) }
        tenant.routes.removeAll { isHeld(Name(kind: .route, text: $0.host)) }
        guard !config.server.domain.isEmpty else { return messages }
        tenant.domains.removeAll { isHeld(Name(kind: .domain, text: $0.lowercased())) }
        let url = Self.url(of: tenant) ?? Name(kind: .url, text: "")
        if isHeld(url, Holding(url: tenant.publicURL, of: .tenant(id))) { tenant.publicURL = "" }
        return messages
    }

    /// Frees the names that their owners have given up, and returns what each file can't have. A rejected file gives up nothing.
    /// `claims`: the tenant in each file. `broken`: the words of each invalid file, which count as claims on domains. `config`: the main file.
    package mutating func judge(_ claims: [String: TenantConfig], broken: [String: Set<String>], _ config: ServerConfig) -> [String:
        [Refusal]]
    {
        var claimants: [Name: Set<String>] = [:]
        for (file, tenant) in claims { for name in Self.names(of: tenant) { claimants[name, default: []].insert(file) } }
        for (file, words) in broken { for word in words { claimants[Name(kind: .domain, text: word)]?.insert(file) } }
        let competitors = claimants.filter { $0.value.count > 1 }.mapValues { $0.sorted() }
        for (file, tenant) in claims { for name in Self.hosts(of: tenant) { claimants[name, default: []].insert(file) } }
        let before = files
        var rejected = Set(broken.keys).union(config.upstream.tenants.flatMap(Self.names).flatMap { claimants[$0] ?? [] })
        while true {
            files = before.filter { name, owner in rejected.contains(owner) || claimants[name]?.contains(owner) == true }
            let refusals = refusals(of: claims, competitors).merging(collisions(of: claims, config)) { $0 + $1 }
            let failing = refusals.filter { $0.value.contains { $0.rejectsFile(config) } }.keys
            if rejected.isSuperset(of: failing) { return refusals }
            rejected.formUnion(failing)
        }
    }

    private func refusals(of claims: [String: TenantConfig], _ competitors: [Name: [String]]) -> [String: [Refusal]] {
        var refusals: [String: [Refusal]] = [:]
        for (file, tenant) in claims {
            for name in Self.names(of: tenant) where files[name] != file {
                guard let other = files[name] ?? competitors[name]?.first(where: { $0 != file }) else { continue }
                refusals[file, default: []].append(refusal(of: name, other: other))
            }
        }
        return refusals
    }

    /// `other`: the file that owns the name, or else another one that claims it.
    private func refusal(of name: Name, other: String) -> Refusal {
        let text = name.text
        if name.kind == .tenant { return Refusal(message: "another tenant has the name \"\(text)\"; remove this file or \(other)") }
        if files[name] != nil {
            return Refusal(message: "domains: tenant \"\(TenantFile.tenant(of: other) ?? other)\" has the domain \"\(text)\"")
        }
        return Refusal(
            message: "domains: \(other) also claims \"\(text)\", so neither tenant gets it; remove it from one file", disputedDomain: text)
    }

    /// The files whose new routes or domains collide with the recorded ones of another tenant.
    private func collisions(of claims: [String: TenantConfig], _ config: ServerConfig) -> [String: [Refusal]] {
        lazy var recorded: OwnerMap = {
            var owners = OwnerMap(config)
            complete(&owners)
            return owners
        }()
        var refusals: [String: [Refusal]] = [:]
        for (file, var new) in claims {
            new.routes.removeAll { hasRoute(for: $0.host, in: file) }
            new.domains.removeAll { files[Name(kind: .domain, text: $0.lowercased())] == file }
            if Self.url(of: new).map({ files[$0] == file }) ?? true { new.publicURL = "" }
            if new.routes.isEmpty, new.domains.isEmpty, new.publicURL.isEmpty { continue }
            refusals[file] = RouteCheck.conflict(of: Owner(new), in: recorded).map { [Refusal(message: $0)] }
        }
        return refusals
    }

    // MARK: The record

    /// One line of JSON for each name: `["domain","acme.example.com","acme.yaml"]`.
    package var record: [UInt8] {
        var text = ByteBuffer()
        for (name, file) in files.sorted(by: { ($0.key.text, $0.key.kind.rawValue) < ($1.key.text, $1.key.kind.rawValue) }) {
            JSONValue.array([name.kind.rawValue, name.text, file].map { .string($0) }).write(into: &text)
            text.append("\n")
        }
        return [UInt8](copying: text.span)
    }

    /// A damaged line leaves its name without an owner.
    package init(record: [UInt8]) { _ = merge(record: record) }

    /// Takes the recorded owners of names that have none. Returns false if a line is damaged or names another owner.
    package mutating func merge(record: [UInt8]) -> Bool {
        var isComplete = true
        for line in record.split(separator: UInt8(ascii: "\n")) {
            let words = (try? JSONValue.parse(line.span))?.array?.compactMap(\.string) ?? []
            if words.count == 3, let kind = Kind(rawValue: words[0]) {
                let name = Name(kind: kind, text: words[1])
                if files[name] == nil { files[name] = words[2] } else if files[name] != words[2] { isComplete = false }
            } else if words != ["size"] {
                isComplete = false
            }
        }
        return isComplete
    }
}
