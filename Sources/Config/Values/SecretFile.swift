// Keys and tokens that a setting names by their file.

import PikoBase

/// A file with one secret or key in it.
public enum SecretFile {
    package static let bytesMax = 65_536
    /// RFC 7518 section 3.2: a key for HS256 has at least as many bytes as the digest.
    package static let keyBytesMin = 32
    package static let zeroedText = "holds only zeros, so it is damaged; restore it from another machine or a backup"

    /// A crash or a failing disk leaves such a file. To HMAC, it is the empty key.
    package static func isZeroed(_ secret: String) -> Bool { !secret.isEmpty && secret.utf8.allSatisfy { $0 == 0 } }

    /// The text of the file without the white space around it, whatever it was saved as. `key` is for messages.
    public static func read<Failure: Error>(
        _ file: String, _ key: String, _ read: (_ path: String, _ bytesMax: Int) throws(Failure) -> [UInt8]
    ) throws(ConfigError) -> String {
        let bytes: [UInt8]
        do throws(Failure) {
            bytes = try read(file, bytesMax)
        } catch {
            throw ConfigError("\(key): \(error)")
        }
        guard let text = text(bytes) else { throw ConfigError("\(key): \(file): is not text; save it as UTF-8") }
        if text.isEmpty { throw ConfigError("\(key): \(file): is empty") }
        if isZeroed(text) { throw ConfigError("\(key): \(file): \(zeroedText)") }
        return text
    }

    /// The text in the bytes of a file, without the white space around it; nil: there is none.
    package static func text(_ bytes: [UInt8]) -> String? {
        let isBlank: (UInt8) -> Bool = { $0 == 0x20 || (9...13).contains($0) }
        var content = SavedText.utf8(bytes).drop(while: isBlank)
        while let last = content.last, isBlank(last) { content.removeLast() }
        return String(validating: content, as: UTF8.self)
    }
}
