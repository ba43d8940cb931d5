// The supervisor's files that a backup or a restore treats specially.

/// Names in the state folder.
package enum NodeFiles {
    package static let member = "member.json"
    package static let usage = "usage.json"
}
