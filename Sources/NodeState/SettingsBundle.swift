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

    /// The files for a state folder, with the settings under that name.
    package func stateFiles(as name: String) -> [String: [UInt8]] { files.merging([name: values.yaml]) { $1 } }

    private static func path(of bytes: [UInt8]) -> String { "\(folderName)/\(Hex.encode(SHA256.hash(bytes)))" }
}

extension JSONValue {
    package init(base64 bytes: [UInt8]) { self = .string(String(decoding: Base64.standard.encode(bytes), as: UTF8.self)) }

    package var base64Bytes: [UInt8]? { string.flatMap { Base64.standard.decode(Array($0.utf8).span) } }
}
