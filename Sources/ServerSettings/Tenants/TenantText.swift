// The text form of a tenant, which the supervisor sends to its workers, and the type of its limits.

public import PikoConfig

/// A limit of a tenant. Without a value there is no limit.
public struct TenantLimit: SettingValue {
    public let value: UInt32?

    public static let placeholder = "NUMBER"
    public static let mayBeQuoted = false
    private static let range = 0...4_294_967_294

    public init(_ value: UInt32? = nil) { self.value = value }

    public init(settingText text: String) throws(SettingError) {
        if text.isEmpty {
            value = nil
            return
        }
        let number = try Int(settingText: text)
        guard Self.range.contains(number) else { throw SettingError("is not within \(Self.range.lowerBound) to \(Self.range.upperBound)") }
        value = UInt32(number)
    }

    public var settingText: String { value.map { "\($0)" } ?? "" }
}

extension TenantConfig {
    /// Only the text form has the owner's ID and age. No file may set them.
    private static let textSettings =
        settings + [
            Setting<TenantConfig>("owner_id", \.ownerID, ""), Setting<TenantConfig>("created", \.created, ""),
            Setting<TenantConfig>("adopted", \.isAdopted, ""), Setting<TenantConfig>("adopted_file_id", \.adoptedFileID, ""),
            Setting<TenantConfig>("trusted_key_sets", list: \.trustedKeySets, placeholder: "URL", ""),
        ]
    private static let byPath: [String: Setting<TenantConfig>] = Dictionary(uniqueKeysWithValues: textSettings.map { ($0.path, $0) })
    private static let defaults: [[String]] = textSettings.map { $0.texts(TenantConfig()) }

    /// The tenant's name and every setting that differs from its default.
    public var flattened: [(String, String)] {
        var pairs: [(String, String)] = []
        let (all, defaults) = (Self.textSettings, Self.defaults)
        let settings = all.span
        for index in settings.indices {
            let texts = settings[index].texts(self)
            guard settings[index].isRequired || texts != defaults[index] else { continue }
            for text in texts { pairs.append((settings[index].path, text)) }
        }
        return pairs
    }

    /// A message to a worker has at most 2,048 values and 128 KiB, including its header and the tenant's name.
    var fitsOneMessage: Bool {
        let pairs = packed
        return pairs.count <= 2_048 && Self.encodedBytes(pairs) <= 130_900
    }

    private static func isLarge(_ pairs: [(String, String)]) -> Bool { pairs.count > 1_000 || encodedBytes(pairs) > textBytesMax }

    private static func encodedBytes(_ pairs: [(String, String)]) -> Int { pairs.reduce(0) { $0 + $1.0.utf8.count + $1.1.utf8.count + 6 } }

    /// Marks the key of a list item that is never joined or split.
    private static let wholeMark = ".item"

    /// Like `flattened`, but fits into one message to a worker: a large tenant's list items are joined with commas.
    public var packed: [(String, String)] {
        let pairs = flattened
        let joins = Self.isLarge(pairs)
        var packed: [(String, String)] = []
        for (path, text) in pairs {
            if Self.isList(path), text.utf8.contains(Self.comma) || trimmed(text) != text {
                packed.append((path + Self.wholeMark, text))
            } else if joins, packed.last?.0 == path, packed[packed.count - 1].1.utf8.count + text.utf8.count < Self.valueBytesMax {
                packed[packed.count - 1].1 += ",\(text)"
            } else {
                packed.append((path, text))
            }
        }
        return packed
    }

    /// Turns what `packed` returned, possibly in another version, into what `flattened` returned.
    public static func unpacked(_ pairs: [(String, String)]) -> [(String, String)] {
        pairs.flatMap { path, text -> [(String, String)] in
            if path.hasSuffix(wholeMark) { return [(String(path.dropLast(wholeMark.count)), text)] }
            guard isList(path) else { return [(path, text)] }
            return text.utf8.split(separator: comma).map { (path, String(decoding: $0, as: UTF8.self)) }
        }
    }

    private static let comma = UInt8(ascii: ",")

    private static func isList(_ path: String) -> Bool { byPath[path]?.form == .list }

    /// Leaves out the keys of later versions.
    public static func understood(_ pairs: [(String, String)]) -> [(String, String)] { pairs.filter { byPath[$0.0] != nil } }

    /// Reads what `flattened` returned.
    public init(flattened pairs: [(String, String)]) throws(ConfigError) {
        self.init()
        for (path, text) in pairs {
            guard let setting = Self.byPath[path] else { throw ConfigError("unknown key \"\(path)\" of a tenant") }
            do throws(SettingError) {
                try setting.restore(&self, text)
            } catch {
                throw ConfigError("\(path): \(setting.shown(text)) \(error.message)")
            }
        }
    }

    /// Stands in for a tenant that can't be read. It is suspended, not removed: it keeps its hosts, and without its last tenant a
    /// server would admit agents of none.
    public init(unreadable id: String, _ pairs: [(String, String)]) {
        self.init()
        for (path, text) in pairs { try? Self.byPath[path]?.restore(&self, text) }
        (self.id, isSuspended) = (id, true)
    }
}

/// The difference between two lists of tenants.
public struct TenantChanges: Sendable {
    /// New and changed tenants.
    public private(set) var changed: [TenantConfig] = []
    /// Names of removed tenants.
    public private(set) var gone: [String] = []
    /// The changed keys, for logs.
    fileprivate(set) var keys: [String] = []

    public init(from old: [TenantConfig], to new: [TenantConfig]) {
        // Lists that share their storage compare at once.
        if old == new { return }
        let (old, new) = Array.withoutCommonEnds(old, new, by: ==)
        var left = Dictionary(old.map { ($0.id, $0) }) { first, _ in first }
        for tenant in new {
            let before = left.removeValue(forKey: tenant.id)
            guard before != tenant else { continue }
            changed.append(tenant)
            keys += before.map { TenantConfig.differences($0, tenant) } ?? ["upstream.tenants.\(tenant.id)"]
        }
        gone = left.keys.sorted()
        keys += gone.map { "upstream.tenants.\($0)" }
    }
}

extension TenantConfig {
    fileprivate static func differences(_ old: TenantConfig, _ new: TenantConfig) -> [String] {
        settings.filter { $0.texts(old) != $0.texts(new) }.map { "upstream.tenants.\(new.id).\($0.path)" }
    }
}
