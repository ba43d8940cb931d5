// What the files of `piko server apply` say together.

import PikoConfig
import PikoDocuments
import PikoJSON
import PikoNodeState
import PikoReactor
import PikoServerSettings

struct ApplyFiles {
    /// In the order of the files.
    private(set) var owners: [OwnerEntry] = []
    private(set) var bundle = SettingsBundle()
    private var values = SettingValues()
    private var nulls: [String] = []
    private var namesOwners = false
    /// The file of each key of the settings. A list that adds up has its first file.
    private var sources: [String: ConfigFile] = [:]
    /// The lists to which several files have added.
    private var joined: Set<String> = []
    private var ownerSources: [OwnerKey: ConfigFile] = [:]
    /// Nil unless variables are expanded.
    private let variables: [String: String]?

    /// `mayBeEmpty`: files that name nothing have an effect too.
    init(_ files: [ConfigFile], expands: Bool, environment: [String: String], mayBeEmpty: Bool) throws(ConfigError) {
        variables = expands ? environment : nil
        for file in files { try add(file, environment: environment) }
        bundle = try SettingsBundle(values.filter(SharedKeys.contains), read: Self.contents)
        try SharedKeys.checkSize(bundle)
        if hasSettings || namesOwners || mayBeEmpty && !files.allSatisfy(\.isBlank) { return }
        let name = files.count == 1 ? files[0].name : "each file"
        throw ConfigError("\(name): has no setting that nodes share; docs/running-a-cluster.md lists them")
    }

    var hasSettings: Bool { !bundle.values.texts.isEmpty || nulls.contains(where: SharedKeys.overlaps) }

    /// The keys that each machine has for itself.
    var local: [String] { values.keys.filter { !SharedKeys.contains($0) } + nulls.filter { !SharedKeys.overlaps($0) } }

    func names(_ list: SettingCollection) -> Bool { values.texts[list.key] != nil || SettingValues.isKey(list.key, in: nulls) }

    /// Whether the files have anything that `--prune` can name.
    var namesCollection: Bool { namesOwners || SettingCollection.allCases.contains(where: names) }

    var request: ApplyRequest {
        var request = ApplyRequest()
        request.settings = bundle.json
        request.removed = nulls
        request.local = local
        return request
    }

    /// A refusal of the settings with its place, if it begins with a key of one file.
    func placing(_ message: String) -> String? {
        let key = String(message.prefix { $0 != ":" })
        let stored = SettingValues.isKey(key, in: [RuleKey.rules]) ? RuleKey.endpoints : key
        guard let source = sources.first(where: { SettingValues.isKey(stored, in: [$0.key]) || SettingValues.isKey($0.key, in: [stored]) })
        else { return nil }
        return joined.contains(source.key) ? nil : source.value.placing(message, environment: variables)
    }

    /// A refusal of an owner, with the owner's key and its place.
    func placing(_ refusal: Refusal, of owner: OwnerKey) -> String {
        let general = "\(owner.text): \(refusal.message)"
        guard let file = ownerSources[owner] else { return general }
        return file.placing("\(owner.text).\(refusal.message)", environment: variables) ?? file.placing(general, environment: variables)
            ?? general
    }

    private static func contents(_ path: String, bytesMax: Int) throws(SystemError) -> [UInt8] {
        path == SettingValues.mask ? SettingsBundle.maskContents : try FileContents.read(path, bytesMax: bytesMax)
    }

    private mutating func add(_ file: ConfigFile, environment: [String: String]) throws(ConfigError) {
        let flags = variables == nil ? [] : [FlagValue(name: CommonFlags.expandEnvironment.name, value: "true")]
        let given = try SettingValues(Invocation(command: .serverApply, flags: flags), file: file, environment: environment)
        let text = variables == nil ? file.normalised : try EnvironmentExpansion.expand(file.normalised, environment: environment)
        var root: YAMLNode
        do throws(YAMLError) {
            let bytes = text.bytes
            root = try YAML.read(bytes.span, variables: text.variables, limits: text.limits)
        } catch {
            throw ConfigError("\(file.name):\(error)")
        }
        guard case .map(let entries) = root.content else { return }
        for entry in entries {
            if let kind = OwnerKind(rawValue: entry.key) { try add(try OwnerEntry.all(kind, in: entry, fileName: file.name), from: file) }
        }
        root.content = .map(entries.filter { OwnerKind(rawValue: $0.key) == nil })
        try add(given, nulls: SettingValues.nulls(in: root), from: file)
    }

    private mutating func add(_ entries: [OwnerEntry], from file: ConfigFile) throws(ConfigError) {
        namesOwners = true
        for entry in entries {
            if let other = ownerSources.updateValue(file, forKey: entry.key) { throw Self.repetition(entry.key.text, file, other) }
        }
        owners += entries
    }

    private mutating func add(_ all: SettingValues, nulls removed: [String], from file: ConfigFile) throws(ConfigError) {
        let given = all.removing(removed)
        for key in given.keys + removed {
            let other = sources.first { SettingValues.isKey(key, in: [$0.key]) || SettingValues.isKey($0.key, in: [key]) }
            guard let other else { continue }
            let addsUp = SettingCollection.keys.contains(key) && values.texts[key] != nil && given.texts[key] != nil
            guard addsUp else { throw Self.repetition(key == RuleKey.endpoints ? given.rules.key : key, file, other.value) }
            joined.insert(key)
        }
        if !given.rules.isEmpty, !values.rules.isEmpty, given.rules.addsUp != values.rules.addsUp {
            throw ConfigError("\(file.name): \(given.rules.key): another file has \(values.rules.key); use rules in all (docs/rules.md)")
        }
        for key in given.keys + removed where sources[key] == nil { sources[key] = file }
        values = values.appending(given)
        nulls += removed
    }

    private static func repetition(_ key: String, _ file: ConfigFile, _ other: ConfigFile) -> ConfigError {
        ConfigError("\(file.name): \(key): is also in \(other.name); keep it in one file")
    }
}
