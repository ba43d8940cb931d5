// The settings of a tenant that comes through the API: the keys of a tenant file, as JSON. Does no I/O.
//
// An admin key must not give access to the server's machine. So these settings name no files or variables.

import PikoConfig
import PikoDocuments
import PikoJSON
import PikoOwners
import PikoServerSettings
import PikoText

/// A tenant's settings, with its secrets.
struct TenantDocument: Equatable {
    private(set) var json: JSONValue
    /// The secrets of a public tenant's clients. They count again when it turns private.
    private(set) var dormant: JSONValue?

    private static let clientSection = "proxy_auth"
    private static let sections = ["auth", clientSection]
    private static let secret = "hmac_secret_key"
    private static let extraSecrets = "extra_hmac_secret_keys"
    private static let mask = JSONValue.string(TenantSecrets.mask)

    init(_ json: JSONValue, dormant: JSONValue? = nil) {
        self.json = json
        self.dormant = dormant
    }

    /// Each top-level key, and each key of a section, merges by itself.
    var fields: FieldRecords.Fields {
        var fields: FieldRecords.Fields = [:]
        for member in withDormant.allMembers {
            let inner = member.value.allMembers
            if inner.isEmpty { fields[member.name] = member.value }
            for key in inner { fields["\(member.name).\(key.name)"] = key.value }
        }
        // Concurrent writes of `rules` and `endpoints` must meet in one field.
        if let rules = fields.removeValue(forKey: RuleKey.rules) { fields[RuleKey.endpoints] = Self.marking(rules) }
        return fields
    }

    private static let markName = String(EndpointRule.mark.prefix { $0 != "=" })

    private static func marking(_ rules: JSONValue) -> JSONValue {
        guard let entries = rules.array else { return rules }
        return .array(
            entries.map { entry in
                entry.string.map { .string("\($0)&\(EndpointRule.mark)") } ?? entry.updating([JSONMember(markName, .bool(true))])
            })
    }

    /// Nil unless the entries have marks.
    private static func unmarking(_ list: JSONValue?) -> JSONValue? {
        let suffix = "&" + EndpointRule.mark
        let entries = (list?.array ?? []).compactMap { entry -> JSONValue? in
            if let text = entry.string { return text.hasSuffix(suffix) ? .string(String(text.dropLast(suffix.count))) : nil }
            return entry[markName] == nil ? nil : .object(entry.allMembers.filter { $0.name != markName })
        }
        return !entries.isEmpty && entries.count == list?.array?.count ? .array(entries) : nil
    }

    /// Like `patched`, but `rules` and `endpoints` replace each other.
    static func applying(_ patch: JSONValue, to settings: JSONValue) -> JSONValue {
        let lists = [RuleKey.rules, RuleKey.endpoints]
        guard lists.contains(where: { patch[$0] != nil }) else { return patched(settings, patch) }
        return patched(.object(settings.allMembers.filter { !lists.contains($0.name) }), patch)
    }

    init(fields: FieldRecords.Fields) {
        json = .object([])
        var fields = fields
        if let rules = Self.unmarking(fields[RuleKey.endpoints]) {
            fields[RuleKey.endpoints] = nil
            fields[RuleKey.rules] = rules
        }
        for (path, value) in fields.sorted(by: { $0.key < $1.key }) {
            let keys = path.split(separator: ".", maxSplits: 1).map(String.init)
            json = Self.patched(json, keys.reversed().reduce(value) { .object([JSONMember($1, $0)]) })
        }
        guard json["public"] == .bool(true), let secrets = Self.secrets(of: json[Self.clientSection]) else { return }
        dormant = secrets
        let removal = JSONValue.object(secrets.allMembers.map { JSONMember($0.name, .null) })
        json = Self.patched(json, .object([JSONMember(Self.clientSection, removal)]))
    }

    private var withDormant: JSONValue { dormant.map { Self.patched(json, .object([JSONMember(Self.clientSection, $0)])) } ?? json }

    private static func secrets(of section: JSONValue?) -> JSONValue? {
        let members = (section?.allMembers ?? []).filter { $0.name == secret || $0.name == extraSecrets }
        return members.isEmpty ? nil : .object(members)
    }

    /// Takes what a user has sent. Masked and missing secrets come from `old`, and a section without any key gets a new secret.
    /// `request`: the PUT or PATCH itself, where null removes the extra secrets.
    init(_ given: JSONValue, replacing old: TenantDocument?, request: JSONValue = .null, newSecret: () -> String) throws(Refusal) {
        json = Self.patched(.null, given)
        // An empty list has no entry for a mark, and every release reads it under this key.
        if json[RuleKey.rules] == .array([]), json[RuleKey.endpoints] == nil {
            json = Self.applying(.object([JSONMember(RuleKey.endpoints, .array([]))]), to: json)
        }
        for name in Self.sections {
            var section = json[name] ?? .object([])
            guard case .object = section else { throw Refusal(field: name, "must be an object") }
            let before = old?.withDormant[name]
            let isPublic = name == Self.clientSection && json["public"] == .bool(true)
            let named = request[name]?[Self.extraSecrets] ?? (request[name] == .null ? .null : nil)
            let keepsExtras = named == nil || named?.array?.contains(Self.mask) == true
            if isPublic {
                let removal = JSONValue.object([JSONMember(Self.extraSecrets, .null)])
                dormant = Self.secrets(of: keepsExtras ? before : before.map { Self.patched($0, removal) })
                if section.items(Self.extraSecrets).allSatisfy({ $0 == Self.mask }) { section = Self.patched(section, removal) }
            }
            if let extras = section[Self.extraSecrets]?.array {
                let kept = before?.items(Self.extraSecrets) ?? []
                if extras.contains(Self.mask), extras.count < kept.count {
                    throw Refusal(field: "\(name).\(Self.extraSecrets)", "*** does not tell which secrets stay; write them out")
                }
                let restored = extras.indices.map { extras[$0] == Self.mask && $0 < kept.count ? kept[$0] : extras[$0] }
                section = section.updating([JSONMember(Self.extraSecrets, .array(restored))])
            }
            let hasKey = Self.hasKey(section)
            // A new key would lock out the clients that use the operator's tokens.
            let staysWithoutKey = name == Self.clientSection && !isPublic && old?.usesOperatorsClientKeys == true
            if section[Self.secret] == Self.mask || !hasKey && !staysWithoutKey {
                let value = isPublic || section["jwks"] != nil ? .null : before?[Self.secret] ?? .string(newSecret())
                section = Self.patched(section, .object([JSONMember(Self.secret, value)]))
            }
            if keepsExtras, section[Self.secret] != nil, section[Self.extraSecrets] == nil, let extras = before?[Self.extraSecrets] {
                section = section.updating([JSONMember(Self.extraSecrets, extras)])
            }
            json = Self.patched(.null, json.updating([JSONMember(name, section)]))
        }
    }

    /// The first key under which a request writes out a secret that these settings don't have there.
    func keyOfOtherSecret(in request: JSONValue) -> String? {
        for name in Self.sections {
            guard let section = request[name] else { continue }
            let stored = withDormant[name] ?? .null
            let main = [stored[Self.secret], Self.mask, .null]
            if let given = section[Self.secret], !main.contains(given) { return "\(name).\(Self.secret)" }
            let isKnown = { (given: JSONValue) in main.contains(given) || stored.items(Self.extraSecrets).contains(given) }
            if !section.items(Self.extraSecrets).allSatisfy(isKnown) { return "\(name).\(Self.extraSecrets)" }
        }
        return nil
    }

    private static func hasKey(_ section: JSONValue?) -> Bool {
        [secret, "rsa_public_key", "ecdsa_public_key", "jwks"].contains { section?[$0] != nil }
    }

    /// Only an import stores such a tenant. A new tenant has no settings at all.
    private var usesOperatorsClientKeys: Bool {
        json["auth"] != nil && json["public"] != .bool(true) && !Self.hasKey(json[Self.clientSection])
    }

    /// RFC 7396. The members come out sorted, so that equal settings have one revision.
    static func patched(_ target: JSONValue, _ patch: JSONValue) -> JSONValue {
        guard case .object(let changes) = patch else { return patch }
        let members = target.updating(changes.map { JSONMember($0.name, patched(target[$0.name] ?? .null, $0.value)) }).allMembers
        return .object(members.filter { $0.value != .null }.sorted { $0.name < $1.name })
    }

    /// The tenant, if the settings can be read. `TenantConfig.checkKeys` judges its keys.
    func config(name: String, trusting keySets: [String] = []) throws(Refusal) -> TenantConfig {
        var paths: [String] = []
        let root = try Self.node(json, at: "", &paths)
        var tenant: TenantConfig
        do throws(ConfigError) {
            tenant = try TenantFile.decode(root, tenant: name, fileName: "", home: HomeFolder())
        } catch {
            let parts = error.message.split(separator: ":", maxSplits: 2)
            guard parts.count == 3, let line = Int(parts[0]), paths.indices.contains(line) else { throw Refusal(.invalid, error.message) }
            var refusal = Refusal(.invalid, String(parts[2].dropFirst()))
            refusal.field = paths[line]
            throw refusal
        }
        guard tenant.id == name else { throw Refusal(field: "id", "differs from the name \(name); leave it out") }
        tenant.trustedKeySets = keySets
        return tenant
    }

    /// The value as a YAML tree. Each node's line is the place of its path in `paths`, so the decoder's errors lead to a field.
    private static func node(_ value: JSONValue, at path: String, _ paths: inout [String]) throws(Refusal) -> YAMLNode {
        let position = TextPosition(line: paths.count, column: 1)
        paths.append(path)
        guard paths.count <= 8_192, path.utf8.count <= 255 else { throw Refusal(field: path, "the settings are too large") }
        switch value {
        case .null: throw Refusal(field: path, "must not be null")
        case .string(let text):
            if zip(text.utf8, text.utf8.dropFirst()).contains(where: { $0 == (UInt8(ascii: "$"), UInt8(ascii: "{")) }) {
                throw Refusal(field: path, "variables work only in files; write the value itself")
            }
            return YAMLNode(.scalar(text: text, isQuoted: true), at: position)
        case .bool, .integer, .number: return YAMLNode(.scalar(text: value.documentText, isQuoted: false), at: position)
        case .array(let items):
            var nodes: [YAMLNode] = []
            for item in items { nodes.append(try node(item, at: "\(path).\(nodes.count)", &paths)) }
            return YAMLNode(.list(nodes), at: position)
        case .object(let members):
            var entries: [YAMLEntry] = []
            for member in members {
                let field = path.isEmpty ? member.name : "\(path).\(member.name)"
                if member.name.hasSuffix("_file") || member.name.hasSuffix("_files") {
                    throw Refusal(field: field, "only a tenant file may name files; write the key itself, or leave it out")
                }
                // A secret under such a key would escape the mask.
                if path.isEmpty, member.name.utf8.contains(UInt8(ascii: ".")) { throw Refusal(field: field, "write it as nested keys") }
                let child = try node(member.value, at: field, &paths)
                entries.append(YAMLEntry(key: member.name, at: child.position, value: child))
            }
            return YAMLNode(.map(entries), at: position)
        }
    }
}
