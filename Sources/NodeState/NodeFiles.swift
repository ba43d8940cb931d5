// The supervisor's files that a backup or a restore treats specially.

/// Names in the state folder.
package enum NodeFiles {
    package static let member = "member.json"
    package static let usage = "usage.json"
    /// An empty file. It says that the records beside it have had access rules.
    package static let ruleMarker = "records.guarded"
    /// Names the server's configuration file in the pods of a release that begins with a backup.
    package static let restoreVariable = "PIKO_RESTORE_CONFIG"
    /// Folders with numbered files of lines. A line's second field is its share.
    package static let events = "events"
    package static let visits = "visits"
    package static let logPrefix = "log1-"
    package static let logBytesMax = 4 << 20
    package static let auditShare = "!audit"
}
