// Which file of `upstream.tenants_dir` owns each tenant name and domain. A name stays with its owner until that file gives it up, also
// over a restart. If several files claim a name that has no owner, none gets it.

import PikoConfig
import PikoJSON
import PikoMemory

/// The owners, and the verdicts that follow from them.
package struct NameOwners: Equatable {
    /// The record in the state folder.
    package static let fileName = "tenant-names.jsonl"

    enum Kind: String { case tenant, domain }

    struct Name: Hashable {
        var kind: Kind
        var text: String
    }

    /// A name that a file claims and doesn't get.
    package struct Refusal: Equatable {
        var name: Name
        /// The file that owns it, or else another one that claims it.
        var other: String
        var isOwned: Bool

        /// A dispute closes only its domain. With `infer_tenant`, that domain's requests would still find the tenant.
        func rejectsFile(_ config: ServerConfig) -> Bool { name.kind == .tenant || isOwned || config.proxy.infersTenant }

        var message: String {
            switch (name.kind, isOwned) {
            case (.tenant, _): "another tenant has the name \"\(name.text)\"; remove this file or \(other)"
            case (.domain, true): "domains: tenant \"\(TenantFile.tenant(of: other) ?? other)\" has the domain \"\(name.text)\""
            case (.domain, false): "domains: \(other) also claims \"\(name.text)\", so neither tenant gets it; remove it from one file"
            }
        }
    }

    private var files: [Name: String] = [:]

    package init() {}

    static func names(of tenant: TenantConfig) -> [Name] {
        [Name(kind: .tenant, text: tenant.id)] + tenant.domains.map { Name(kind: .domain, text: $0.lowercased()) }
    }

    /// The file's tenant is in effect.
    package mutating func grant(_ tenant: TenantConfig, to file: String) { for name in Self.names(of: tenant) { files[name] = file } }

    package func file(ofTenant id: String) -> String? { files[Name(kind: .tenant, text: id)] }

    /// Frees the names that their owners have given up, and returns what each file can't have. A rejected file gives up nothing.
    /// `claims`: the tenant in each file. `broken`: the words of each invalid file, which count as claims on domains. `config`: the main file.
    package mutating func judge(_ claims: [String: TenantConfig], broken: [String: Set<String>], _ config: ServerConfig) -> [String:
        [Refusal]]
    {
        var claimants: [Name: Set<String>] = [:]
        for (file, tenant) in claims { for name in Self.names(of: tenant) { claimants[name, default: []].insert(file) } }
        for (file, words) in broken { for word in words { claimants[Name(kind: .domain, text: word)]?.insert(file) } }
        let rivals = claimants.filter { $0.value.count > 1 }.mapValues { $0.sorted() }
        let before = files
        var rejected = Set(broken.keys).union(config.upstream.tenants.flatMap(Self.names).flatMap { claimants[$0] ?? [] })
        while true {
            files = before.filter { name, owner in rejected.contains(owner) || claimants[name]?.contains(owner) == true }
            let refusals = refusals(of: claims, rivals)
            let failing = refusals.filter { $0.value.contains { $0.rejectsFile(config) } }.keys
            if rejected.isSuperset(of: failing) { return refusals }
            rejected.formUnion(failing)
        }
    }

    private func refusals(of claims: [String: TenantConfig], _ rivals: [Name: [String]]) -> [String: [Refusal]] {
        var refusals: [String: [Refusal]] = [:]
        for (file, tenant) in claims {
            for name in Self.names(of: tenant) where files[name] != file {
                guard let other = files[name] ?? rivals[name]?.first(where: { $0 != file }) else { continue }
                refusals[file, default: []].append(Refusal(name: name, other: other, isOwned: files[name] != nil))
            }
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
