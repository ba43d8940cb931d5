// Environment variables in a configuration file, replaced in its text before it is read, so that they can stand for any
// part of it: a value, an item, several.

import PikoText

/// Replaces `$NAME`, `${NAME}` and `${NAME:default}` in a text.
package enum EnvironmentExpansion {
    /// The text with its variables replaced. A variable that is not set, or is empty, gives its default, or nothing.
    /// `$$` gives one `$`; a `$` before anything else stays. A value with a line break is refused, because it would
    /// change what the lines around it mean.
    package static func expand(_ file: ConfigFile, environment: [String: String]) throws(ConfigError) -> ConfigFile {
        let bytes = file.bytes
        var output: [UInt8] = []
        var variables = VariablePlaces()
        output.reserveCapacity(bytes.count)
        var line = 1
        func put(_ value: [UInt8], isDefault: Bool = false) {
            // "${NAME:}" says that nothing may be there.
            if isDefault, value.isEmpty { return }
            var kind: YAMLNode.Variable = value.isEmpty ? .unset : .present
            if isDefault { kind = Placeholder.kind(ofDefault: value) }
            let range = output.count..<(output.count + value.count)
            variables.places.append(VariablePlaces.Place(range: range, line: line, kind: kind))
            output += value
        }
        var index = 0
        while index < bytes.count {
            let byte = bytes[index]
            if byte == UInt8(ascii: "\n") { line += 1 }
            guard byte == UInt8(ascii: "$"), index + 1 < bytes.count else {
                output.append(byte)
                index += 1
                continue
            }
            let next = bytes[index + 1]
            if next == UInt8(ascii: "$") {
                // "$$NAME" is meant as written. "$${NAME}" is a template that was escaped once too often.
                let startsName = bytes.dropFirst(index + 2).first.map(isNameStart) ?? false
                if startsName { put([next]) } else { output.append(next) }
                index += 2
            } else if next == UInt8(ascii: "{") {
                let end = try closingBrace(bytes, from: index + 2, line: line, file: file.name)
                let reference = bytes[(index + 2)..<end]
                let (value, isDefault) = try value(of: reference, environment: environment, line: line, file: file.name)
                put(value, isDefault: isDefault)
                index = end + 1
            } else if isNameStart(next) {
                let name = bytes[(index + 1)...].prefix(while: isNamePart)
                put(try value(of: name, environment: environment, line: line, file: file.name).bytes)
                index = name.endIndex
            } else {
                output.append(byte)
                index += 1
            }
            if output.count > outputBytesMax { throw ConfigError("\(file.name): too long after expanding environment variables") }
        }
        var expanded = ConfigFile(name: file.name, bytes: output)
        expanded.variables = variables
        return expanded
    }

    /// More than the reader takes, so that the reader's own message is the usual one.
    private static let outputBytesMax = 4_194_304

    private static func closingBrace(
        _ bytes: [UInt8], from start: Int, line: Int, file: String
    ) throws(ConfigError) -> Int {
        var index = start
        while index < bytes.count && bytes[index] != UInt8(ascii: "\n") {
            if bytes[index] == UInt8(ascii: "}") { return index }
            index += 1
        }
        throw ConfigError("\(file):\(line): \"${\" is not closed by \"}\" on its line; a \"$\" itself is written \"$$\"")
    }

    /// What a reference, "NAME" or "NAME:default", stands for.
    private static func value(
        of reference: ArraySlice<UInt8>, environment: [String: String], line: Int, file: String
    ) throws(ConfigError) -> (bytes: [UInt8], isDefault: Bool) {
        let nameBytes = reference.prefix { $0 != UInt8(ascii: ":") }
        let name = String(decoding: nameBytes, as: UTF8.self)
        guard let first = nameBytes.first, isNameStart(first), nameBytes.allSatisfy(isNamePart) else {
            throw ConfigError("\(file):\(line): \"${\(name)}\" names no environment variable; a \"$\" itself is written \"$$\"")
        }
        if let value = environment[name], !value.isEmpty {
            if value.utf8.contains(where: { $0 == UInt8(ascii: "\n") || $0 == UInt8(ascii: "\r") }) {
                throw ConfigError("\(file):\(line): the environment variable \(name) contains a line break, which is not allowed")
            }
            return (Array(value.utf8), false)
        }
        return (Array(reference.dropFirst(nameBytes.count + 1)), reference.count > nameBytes.count)
    }

    private static func isNameStart(_ byte: UInt8) -> Bool {
        byte == UInt8(ascii: "_") || ASCII.isLetter(byte)
    }

    private static func isNamePart(_ byte: UInt8) -> Bool {
        isNameStart(byte) || (byte >= 48 && byte <= 57)
    }
}
