// What the configurations of all programs have in common: made from defaults, then a file, then flags, in this order, so
// that a flag always wins; and their text form, by which a supervisor hands the result to its workers.

internal import PikoBase
internal import PikoText

/// All keys of one configuration.
public struct Schema<Root>: Sendable {
    public let settings: [Setting<Root>]
    public let lists: [SettingList<Root>]
    /// Sections of the original Piko's files that have no effect, there and here.
    let ignored: [String]
    /// Values that `deriveDefaults` finds. No file or flag sets them, but they travel to other processes in the flat form.
    private(set) var derived: [Setting<Root>] = []

    package init(_ settings: [Setting<Root>], lists: [SettingList<Root>] = [], ignored: [String] = []) {
        self.settings = settings
        self.lists = lists
        self.ignored = ignored
    }

    /// For many parts, where each `+` would copy all keys before it.
    package init(parts: [[Setting<Root>]], derived: [Setting<Root>] = [], lists: [SettingList<Root>], ignored: [String]) {
        self.init(parts.flatMap { $0 }, lists: lists, ignored: ignored)
        self.derived = derived
    }
}

/// The configuration of one program: a value that is made once and not changed.
public protocol Configuration: Equatable, Sendable {
    /// The defaults.
    init()
    /// Every key.
    static var schema: Schema<Self> { get }
    /// Sets the defaults that depend on other keys. Does nothing by default.
    mutating func deriveDefaults(_ given: GivenSettings) throws(ConfigError)
    /// The keys that a printed file leaves out, because their value would mean something else if it were written. None by default.
    var unsetKeys: [String] { get }
    /// Takes what a command's arguments say, and checks what the command needs. By default nothing.
    mutating func complete(_ invocation: Invocation) throws(ConfigError)
    /// Takes what lies in files that the configuration names. By default nothing.
    mutating func readFiles<Failure: Error>(
        _ read: (_ path: String, _ bytesMax: Int) throws(Failure) -> [UInt8]
    ) throws(ConfigError)
    /// Handles unreadable files that only affect a part of the configuration. `isStrict`: throw. Does nothing by default.
    mutating func judgeFiles(isStrict: Bool) throws(ConfigError)
    /// Rules that concern more than one key.
    func validate() throws(ConfigError)
    /// Mistakes that concern several keys and don't prevent a start. None by default.
    var mistakes: [ToleratedError] { get }
    /// Such mistakes in the flags that only `complete` reads. None by default.
    static func mistakes(completing invocation: Invocation) -> [ToleratedError]
    /// Takes note of mistakes that a start goes on with, and closes what they would leave open. By default nothing is open.
    mutating func tolerate(_ errors: [ToleratedError])
}

extension Configuration {
    public var mistakes: [ToleratedError] { [] }

    public static func mistakes(completing invocation: Invocation) -> [ToleratedError] { [] }

    public mutating func tolerate(_ errors: [ToleratedError]) {}

    public mutating func deriveDefaults(_ given: GivenSettings) throws(ConfigError) {}

    public var unsetKeys: [String] { [] }

    public mutating func complete(_ invocation: Invocation) throws(ConfigError) {}

    public mutating func judgeFiles(isStrict: Bool) throws(ConfigError) {}

    public mutating func readFiles<Failure: Error>(
        _ read: (_ path: String, _ bytesMax: Int) throws(Failure) -> [UInt8]
    ) throws(ConfigError) {}
}

/// A configuration file's name, for messages, and what it holds.
public struct ConfigFile: Equatable, Sendable {
    /// A file longer than this is not read whole.
    public static let bytesMax = 4_194_304

    public var name: String
    public var bytes: [UInt8]
    /// Where in `bytes` the values of environment variables are, also those that are empty.
    package var variables = VariablePlaces()

    public init(name: String, bytes: [UInt8]) {
        self.name = name
        self.bytes = bytes
    }

    /// A large file has room for all routes, ports and tenants. Aliases can't make a small one that costly.
    package var limits: YAMLLimits {
        var limits = YAMLLimits()
        limits.textBytesMax = Self.bytesMax
        limits.nodesMax = max(limits.nodesMax, min(bytes.count / 4, 262_144))
        return limits
    }

    /// Whether there is nothing in it but comments and blanks.
    public var isBlank: Bool {
        normalised.bytes.split(separator: UInt8(ascii: "\n")).allSatisfy { line in
            let first = line.first { $0 != UInt8(ascii: " ") && $0 != UInt8(ascii: "\t") }
            return first == nil || first == UInt8(ascii: "#") || line.elementsEqual("---".utf8)
        }
    }

    /// The same text in UTF-8 and with "\n" at the ends of its lines, whatever it was saved as.
    package var normalised: ConfigFile { ConfigFile(name: name, bytes: SavedText.withLineFeeds(SavedText.utf8(bytes))) }
}

/// What a configuration file says beside its values.
struct FileFindings {
    var name = ""
    /// Mistakes that a start goes on with.
    var tolerated: [ToleratedError] = []
    /// Mistakes too, unless Piko has stored the file.
    var emptyAllowLists: [ToleratedError] = []
    /// Where each key stands.
    var places: [String: TextPosition] = [:]

    /// Forgets the keys that flags set: these take the place of what the file got wrong.
    mutating func yield<Root>(to flags: [FlagValue], _ settings: [Setting<Root>]) {
        let names = Set(flags.map(\.name))
        for setting in settings where names.contains(setting.flag) {
            tolerated.removeAll { $0.key == setting.path }
            places[setting.path] = nil
        }
    }

    /// The error, with the place of the key that it begins with when that is in the file.
    func placed(_ error: ConfigError) -> ConfigError {
        guard let end = error.message.firstRange(of: ": ") else { return error }
        var path = error.message[..<end.lowerBound]
        while true {
            if let place = places[String(path)] { return ConfigError("\(name):\(place.line):\(place.column): \(error.message)") }
            guard let dot = path.lastIndex(of: ".") else { return error }
            path = path[..<dot]
        }
    }
}

/// A flag as it was given, without its dashes.
public struct FlagValue: Equatable, Sendable {
    public var name: String
    public var value: String

    public init(name: String, value: String) {
        self.name = name
        self.value = value
    }
}

extension Configuration {
    /// Every key's documentation, in the order of the schema. The keys of list elements are with `Schema.lists`.
    public static var keys: [SettingKey] {
        let defaults = Self()
        return schema.settings.map { SettingKey($0, default: $0.texts(defaults)) }
    }

    /// The whole configuration as text: every key with its value, a list's key once for each item. Of the elements of lists,
    /// which may be many, only those keys that are required or not as they are by default.
    public var flattened: [(String, String)] {
        let schema = Self.schema
        var pairs: [(String, String)] = []
        for setting in schema.settings {
            for text in setting.texts(self) { pairs.append((setting.path, text)) }
        }
        for setting in schema.derived where setting.texts(self) != setting.texts(Self()) {
            for text in setting.texts(self) { pairs.append((setting.path, text)) }
        }
        for list in schema.lists where list.count(self) > 0 {
            var fresh = Self()
            list.append(&fresh)
            let defaults = list.settings(0).map { $0.texts(fresh) }
            for index in 0..<list.count(self) {
                for (setting, new) in zip(list.settings(index), defaults) {
                    let texts = setting.texts(self)
                    guard setting.isRequired || texts != new else { continue }
                    for text in texts { pairs.append((setting.path, text)) }
                }
            }
        }
        return pairs
    }

    /// The keys whose values are not the same in both, by name.
    public static func differences(_ one: Self, _ other: Self) -> [String] {
        let left = Dictionary(grouping: one.flattened, by: \.0).mapValues { $0.map(\.1) }
        let right = Dictionary(grouping: other.flattened, by: \.0).mapValues { $0.map(\.1) }
        return Set(left.keys).union(right.keys).subtracting(schema.derived.map(\.path)).filter { left[$0] != right[$0] }.sorted()
    }

    /// Those of the keys that another version's `flattened` gave which this one has.
    public static func understood(_ pairs: [(String, String)]) -> [(String, String)] {
        let schema = schema
        let known = Set(schema.settings.map(\.path) + schema.derived.map(\.path))
        let elementKeys = schema.lists.map { list in (path: list.path + ".", keys: Set(list.elementKeys.map(\.path))) }
        return pairs.filter { path, _ in
            if known.contains(path) { return true }
            return elementKeys.contains { list in
                guard path.hasPrefix(list.path) else { return false }
                let parts = path.dropFirst(list.path.count).split(separator: ".", maxSplits: 1)
                return parts.count == 2 && Int(parts[0]) != nil && list.keys.contains(String(parts[1]))
            }
        }
    }

    /// The configuration that `flattened` gave.
    public init(flattened pairs: [(String, String)]) throws(ConfigError) {
        self.init()
        let schema = Self.schema
        var settings = [String: Setting<Self>](minimumCapacity: schema.settings.count)
        for setting in schema.settings {
            setting.clear(&self)
            settings[setting.path] = setting
        }
        for setting in schema.derived { settings[setting.path] = setting }
        for (path, text) in pairs {
            for list in schema.lists where settings[path] == nil && path.hasPrefix("\(list.path).") {
                // Elements come in order, so a key of the next one is the first that is not known yet.
                let index = list.count(self)
                guard path.hasPrefix("\(list.path).\(index).") else { continue }
                list.append(&self)
                for setting in list.settings(index) { settings[setting.path] = setting }
            }
            guard let setting = settings[path] else { throw ConfigError("unknown key \"\(path)\"") }
            do throws(SettingError) {
                try setting.restore(&self, text)
            } catch {
                throw ConfigError("\(path): \(setting.shown(text)) \(error.message)")
            }
        }
        try validate()
    }

    /// Takes the values of a file, which must be a map or empty. Returns what else is known of them.
    mutating func apply(
        _ file: ConfigFile, home: HomeFolder, keepsPlaceholders: Bool = false, nullRemoves: Bool = false
    ) throws(ConfigError) -> FileFindings {
        var root: YAMLNode
        do throws(YAMLError) {
            root = try YAML.read(file.bytes.span, variables: file.variables, limits: file.limits)
        } catch {
            throw ConfigError("\(file.name):\(error)")
        }
        // A file for `apply` may also have owners, which are no settings.
        if nullRemoves, case .map(let entries) = root.content {
            root.content = .map(entries.filter { !["tenants", "users"].contains($0.key) })
        }
        var decoder = ConfigDecoder(schema: Self.schema, fileName: file.name, home: home)
        decoder.keepsPlaceholders = keepsPlaceholders
        try decoder.decode(root, into: &self)
        let tolerated = decoder.tolerated + MissingDash.mistakes(in: root, fileName: file.name)
        let emptyLists = EmptyAllowLists.mistakes(in: root, fileName: file.name, nullRemoves: nullRemoves)
        return FileFindings(name: file.name, tolerated: tolerated, emptyAllowLists: emptyLists, places: decoder.places)
    }

    /// Takes the values of those flags that `settings` knows; a flag that is given again wins over itself, and a list's
    /// flags add up. Returns the mistakes that a start goes on with.
    @discardableResult
    static func apply<Root>(
        _ flags: [FlagValue], _ settings: [Setting<Root>], to root: inout Root, keepsPlaceholders: Bool = false
    ) throws(ConfigError) -> [ToleratedError] {
        var tolerated: [ToleratedError] = []
        for setting in settings {
            var values = flags.filter { $0.name == setting.flag }.map(\.value)
            guard let last = values.last else { continue }
            var texts = setting.form == .list ? values.flatMap(splitList) : values
            let isEmpty = setting.form == .list ? texts.allSatisfy(isBlank) : isBlank(last)
            if setting.isGuard && isEmpty || setting.isRestriction && values.contains(where: isBlank) {
                let message = "--\(setting.flag): is empty; leave the flag out if that is what you mean"
                tolerated.append(ToleratedError(setting.path, message, isEmptyGuard: setting.isGuard && isEmpty))
                values.removeAll(where: isBlank)
                if setting.isRestriction, values.isEmpty { continue }
                setting.makeEmpty(&root)
                texts = setting.isGuard && isEmpty ? [] : setting.form == .list ? values.flatMap(splitList) : values
            }
            setting.clear(&root)
            for text in texts {
                if setting.isSecret, setting.form == .list || text == last, Placeholder.isUnexpanded(text) {
                    let placeholder = Placeholder.unexpandedFlag
                    let mistake = ConfigError("--\(setting.flag): \(placeholder.advice)")
                    tolerated.append(try placeholder.tolerate(text, setting, in: &root, as: mistake, isKept: keepsPlaceholders))
                    continue
                }
                if let amendment = setting.amend(trimmed(text)), !isBlank(text) {
                    let message = "--\(setting.flag): \(setting.shown(text)) \(amendment.refusal)"
                    tolerated.append(ToleratedError(setting.path, message))
                    for item in amendment.instead { try? setting.assign(&root, item) }
                    continue
                }
                do throws(SettingError) {
                    try setting.assign(&root, text)
                } catch {
                    throw ConfigError("--\(setting.flag): \(setting.shown(text)) \(error.message)")
                }
            }
        }
        return tolerated
    }

    /// The flags that take the place of the file's values.
    static func effective<Root>(_ flags: [FlagValue], _ settings: [Setting<Root>]) -> [FlagValue] {
        flags.filter { flag in !isBlank(flag.value) || !settings.contains { $0.isRestriction && $0.flag == flag.name } }
    }

    /// The items of a list's flag; blanks around them are not a part of them.
    package static func splitList(_ text: String) -> [String] {
        text.isEmpty ? [] : text.split(separator: ",", omittingEmptySubsequences: false).map { String($0) }
    }
}
