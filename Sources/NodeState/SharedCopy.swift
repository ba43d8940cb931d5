// Tells a node's own files from the copies that came with shared settings. Only `piko server apply` replaces such a copy.

internal import PikoReactor

/// A file in the state folder that a shared setting names.
package enum SharedCopy {
    package static let renewalAdvice = "it is a shared copy, so renew the original and send it to all nodes with piko server apply"

    /// A node's own settings can name copies in the same folder, so this reads the shared settings.
    package static func exists(at path: String) -> Bool {
        let parts = path.split(separator: "/", omittingEmptySubsequences: false)
        guard let digest = parts.last, parts.dropLast().last == SettingsBundle.folderName[...] else { return false }
        let stateFolder = parts.dropLast(2).joined(separator: "/")
        let settings = try? FileContents.readFile("\(stateFolder)/\(StoredSettings.sharedName)", bytesMax: 4 * SharedKeys.bytesMax)
        let words = String(decoding: settings ?? [], as: UTF8.self).split { !$0.isHexDigit }
        return words.contains(digest)
    }
}
