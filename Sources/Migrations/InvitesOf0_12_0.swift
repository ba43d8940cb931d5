// The files in which version 0.12.0 was the last to invite and revoke users while its server was stopped. Pure.

/// Reads them.
public enum InvitesOf0_12_0 {
    /// In the state folder. It has one file for each invited name.
    public static let folderName = "invites"
    public static let fileBytesMax = 1_048_576
    private static let endMark = Array("  # ends its user".utf8)

    /// The IDs of a name's invites, one on each line. A crash may have zeroed some lines.
    public static func ids(in file: [UInt8]) -> [String] {
        file.split(separator: 0x0a).filter { !$0.contains(0) }.map { String(decoding: $0, as: UTF8.self) }
    }

    /// The part of a list of revoked tokens that names the invites of revoked users.
    public static func endingLines(in list: [UInt8]) -> [UInt8] {
        let lines = list.split { $0 == 0x0a || $0 == 0x0d }
        return lines.filter { $0.suffix(endMark.count) == endMark[...] }.flatMap { Array($0) + [0x0a] }
    }
}
