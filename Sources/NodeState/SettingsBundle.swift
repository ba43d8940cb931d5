// Settings with the contents of the files that they name, ready to travel to another machine. Pure.
//
// A file's path is the digest of its contents, which the reader computes. So a bundle can't choose where anything is written or read.

package import PikoConfig
internal import PikoCrypto
package import PikoJSON
internal import PikoMemory
internal import PikoText

/// Settings that refer to no file outside the bundle.
package struct SettingsBundle: Equatable, Sendable {
    package private(set) var values = SettingValues()
    /// By their paths in a state folder.
    package private(set) var files: [String: [UInt8]] = [:]

    static let folderName = "files"
    /// A mask in place of a file's name travels as a file with these contents.
    package static let maskContents = Array(SettingValues.mask.utf8)
    static let maskPath = path(of: maskContents)
    private static let fileBytesMax = 1 << 20

    package init() {}

    package init<Failure: Error>(
        _ given: SettingValues, read: (_ path: String, _ bytesMax: Int) throws(Failure) -> [UInt8]
    ) throws(ConfigError) {
        var files: [String: [UInt8]] = [:]
        values = try given.mappingFiles { key, path throws(ConfigError) in
            do throws(Failure) {
                let bytes = try read(path, Self.fileBytesMax)
                files[Self.path(of: bytes)] = bytes
                return Self.path(of: bytes)
            } catch {
                throw ConfigError("\(key): \(error)")
            }
        }
        self.files = files
    }

    /// Takes those of `files` that the values name.
    package init(_ values: SettingValues, files: [String: [UInt8]]) throws(ConfigError) {
        try self.init(values) { path, _ throws(ConfigError) in
            guard let bytes = files[path] else { throw ConfigError("the contents of \(path) are missing") }
            return bytes
        }
    }

    package init(json: JSONValue) throws(ConfigError) {
        guard json["version"]?.integer == 1, case .object(let members) = json["values"] else {
            throw ConfigError("the settings are damaged, or come from a newer version of Piko")
        }
        let contents = json.items("files").compactMap(\.base64Bytes)
        try self.init(
            SettingValues(Dictionary(members.map { ($0.name, $0.value.allStrings) }) { $1 }),
            files: Dictionary(contents.map { (Self.path(of: $0), $0) }) { $1 })
    }

    package var json: JSONValue {
        JSONValue(fields: [
            "version": .integer(1),
            "values": .object(values.texts.sorted { $0.key < $1.key }.map { JSONMember($0.key, JSONValue(strings: $0.value)) }),
            "files": .array(files.sorted { $0.key < $1.key }.map { JSONValue(base64: $0.value) }),
        ])
    }

    /// The parts that merge by themselves: each key, each list of maps, and each certificate with its key.
    package var fields: [String: JSONValue] {
        let groups = Dictionary(grouping: values.texts.keys, by: Self.field(of:))
        return groups.reduce(into: [:]) { fields, group in
            let texts = Dictionary(uniqueKeysWithValues: group.value.map { ($0, values.texts[$0] ?? []) })
            guard let part = try? SettingsBundle(SettingValues(texts), files: files) else { return }
            let isPlain = part.files.isEmpty && group.value == [group.key]
            fields[group.key] = isPlain ? JSONValue(strings: texts[group.key] ?? []) : part.json
        }
    }

    package static func field(of key: String) -> String {
        SettingValues.element(of: key)?.list ?? (key.hasSuffix(".key") ? key.dropLast("key".count) + "cert" : key)
    }

    package init(fields: [String: JSONValue]) throws(ConfigError) {
        var texts = fields.compactMapValues { $0.array == nil ? nil : $0.allStrings }
        var files: [String: [UInt8]] = [:]
        for json in fields.values where json.array == nil {
            let part = try SettingsBundle(json: json)
            texts.merge(part.values.texts) { $1 }
            files.merge(part.files) { $1 }
        }
        try self.init(SettingValues(texts), files: files)
    }

    /// The files for a state folder, with the settings under that name.
    package func stateFiles(as name: String) -> [String: [UInt8]] { files.merging([name: values.yaml]) { $1 } }

    private static func path(of bytes: [UInt8]) -> String { "\(folderName)/\(Hex.encode(SHA256.hash(bytes)))" }
}

extension JSONValue {
    package init(base64 bytes: [UInt8]) { self = .string(String(decoding: Base64.standard.encode(bytes), as: UTF8.self)) }

    package var base64Bytes: [UInt8]? { string.flatMap { Base64.standard.decode(Array($0.utf8).span) } }
}
