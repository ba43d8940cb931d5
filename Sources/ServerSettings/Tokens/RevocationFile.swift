// The list of revoked tokens (`server.revoked_tokens_file`): a YAML list whose elements name a `jti` or a `sub`, and the tenant whose tokens are
// meant, if not those of all.
//
//     - jti: 7d1f0c
//     - {sub: device-17, tenant: acme}

public import PikoConfig
internal import PikoMigrations

/// A token, or all tokens of a subject, that are not accepted any more.
public struct Revocation: Hashable, Sendable {
    public enum Part: Equatable, Sendable {
        /// `jti`
        case id
        /// `sub`
        case subject
    }

    public var part: Part
    public var value: String
    /// Empty: tokens of all tenants, and of none.
    public var tenant: String

    public init(_ part: Part, _ value: String, tenant: String = "") {
        self.part = part
        self.value = value
        self.tenant = tenant
    }
}

/// Reads such a file.
public enum RevocationFile {
    /// Entries of the list.
    public static let countMax = 100_000
    public static let bytesMax = 16_777_216
    /// The setting that names the file.
    public static let key = "server.revoked_tokens_file"

    /// A blank file is an error: somebody may be writing it, or the disk may be full.
    public static func blank(_ path: String) -> ConfigError { ConfigError("\(path): is empty; write [] to accept all tokens again") }

    /// The entries; nil if the file is blank.
    public static func read<Failure: Error>(
        _ path: String, _ read: (_ path: String, _ bytesMax: Int) throws(Failure) -> [UInt8]
    ) throws(ConfigError) -> [Revocation]? {
        let bytes: [UInt8]
        do throws(Failure) {
            bytes = try read(path, bytesMax)
        } catch {
            throw ConfigError("\(error)")
        }
        return try parse(ConfigFile(name: path, bytes: bytes))
    }

    /// The entries of a file that was read; nil if it is blank.
    public static func parse(_ file: ConfigFile) throws(ConfigError) -> [Revocation]? {
        if file.isBlank { return nil }
        let lines = withoutEmptyList(file.normalised.bytes).split(separator: 0x0a, omittingEmptySubsequences: false)
        let kept: [ArraySlice<UInt8>] = lines.map { FormsOf0_5_0.isRollbackLine($0) ? [] : $0 }
        let rest = ConfigFile(name: file.name, bytes: Array(kept.joined(separator: [0x0a])))
        return rest.isBlank ? [] : try entries(rest)
    }

    /// A new file holds `[]`, and people add their entries below it. This removes the brackets if entries follow, which makes the file
    /// valid YAML. Lines keep their numbers.
    public static func withoutEmptyList(_ bytes: [UInt8]) -> [UInt8] {
        func content(_ line: ArraySlice<UInt8>) -> String {
            String(decoding: line.prefix { $0 != UInt8(ascii: "#") }.filter { $0 > 0x20 }, as: UTF8.self)
        }
        var lines = bytes.split(separator: 0x0a).lazy.filter { !["", "---"].contains(content($0)) }.makeIterator()
        guard let first = lines.next(), content(first) == "[]", lines.next() != nil else { return bytes }
        let end = first.firstIndex(of: UInt8(ascii: "#")) ?? first.endIndex
        return Array(bytes[..<first.startIndex] + bytes[end...])
    }

    private static func entries(_ file: ConfigFile) throws(ConfigError) -> [Revocation] {
        var limits = YAMLLimits()
        // A folded value would turn two entries into one that revokes nothing.
        limits.isStrict = true
        limits.textBytesMax = bytesMax
        limits.nodesMax = 4 * countMax + 1
        let root: YAMLNode
        do throws(YAMLError) {
            root = try YAML.read(file.bytes.span, limits: limits)
        } catch {
            throw ConfigError("\(file.name):\(error)")
        }
        guard case .list(let items) = root.content else {
            throw ConfigError("\(file.name):\(root.position.line): is not a list; write each token as \"- jti: …\" or \"- sub: …\"")
        }
        if items.count > countMax { throw ConfigError("\(file.name): has more than \(countMax) tokens; remove those that have expired") }
        var entries: [Revocation] = []
        entries.reserveCapacity(items.count)
        for item in items {
            do throws(ConfigError) {
                entries.append(try entry(item))
            } catch {
                throw ConfigError("\(file.name):\(item.position.line): \(error.message)")
            }
        }
        return entries
    }

    private static func entry(_ item: YAMLNode) throws(ConfigError) -> Revocation {
        guard case .map(let members) = item.content else {
            throw ConfigError("names neither jti nor sub; write \"- jti: …\" or \"- sub: …\"")
        }
        var tokens: [Revocation] = []
        var tenant = ""
        for member in members {
            guard case .scalar(let text, _) = member.value.content, !member.value.isNull, !text.isEmpty else {
                throw ConfigError("\(member.key): has no value")
            }
            switch member.key {
            case "jti": tokens.append(Revocation(.id, text))
            case "sub": tokens.append(Revocation(.subject, text))
            case "tenant":
                if let problem = TenantRule.id(text) { throw ConfigError("tenant: \"\(text)\" \(problem)") }
                tenant = text
            default: throw ConfigError("unknown key \"\(member.key)\"; jti, sub and tenant are known")
            }
        }
        guard tokens.count == 1 else {
            throw ConfigError(tokens.isEmpty ? "names neither jti nor sub" : "names both jti and sub; write two entries")
        }
        return Revocation(tokens[0].part, tokens[0].value, tenant: tenant)
    }
}
