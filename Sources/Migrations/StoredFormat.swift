// The file `format` of a state folder. It names the oldest release that may open the folder, or a backup of it. Pure.
//
// This module holds every old form that a release has stored, in a type named after the last release that wrote it. Readers call these
// functions, and their next save writes today's form. A migration may produce only what the previous release reads.

internal import PikoBase
internal import PikoText

/// Reads and writes the file.
public enum StoredFormat {
    public static let fileName = "format"
    /// Raise it in the release that begins to write a form that earlier ones can't read.
    private static let oldestReader = "0.11.0"
    private static let versionBytesMax = 32

    private static func version(in file: [UInt8]) -> String {
        String(decoding: file.prefix(versionBytesMax).prefix { $0 > 0x20 }, as: UTF8.self)
    }

    /// Why this release must not open what the file describes. It follows the name of the folder or backup.
    public static func problem(of file: [UInt8]) -> String? {
        let needed = version(in: file)
        guard let release = ReleaseNumber(version: needed), release > .own else { return nil }
        return "needs Piko \(VisibleText.escaping(needed)) or later, and this is \(BuildInfo.version); upgrade this machine"
    }

    /// What the file must hold. Data that a later release has written may still be there, so the version never goes down.
    public static func contents(after file: [UInt8]) -> [UInt8] {
        let stored = ReleaseNumber(version: version(in: file)) ?? .oldest
        let needed = ReleaseNumber(version: oldestReader) ?? .oldest
        return stored >= needed ? file : Array("\(oldestReader)\n".utf8)
    }
}
