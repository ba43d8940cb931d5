// How much a node's records matter to a node that lacks them. See docs/dev/records.md. Pure.

import PikoOwners
import PikoRecords

/// The raw values are on the wire.
enum RecordLevel: UInt64, CaseIterable, Comparable {
    /// Only the records that nodes write about themselves.
    case members
    case others
    /// A record that keeps somebody out, or once did.
    case guards
    /// Only announced: the node has guards, and has been in a cluster.
    case clusterGuards

    /// A level of a later version counts as the highest.
    init(announced: UInt64) { self = RecordLevel(rawValue: announced) ?? .clusterGuards }

    static func < (left: Self, right: Self) -> Bool { left.rawValue < right.rawValue }
}

extension Record {
    /// The revocations in a file don't count, because a rebuilt node may have that file too.
    var level: RecordLevel {
        if key.kind == .node { return .members }
        let isRemovedUser = key.kind == .user && isEnded
        return isRemovedUser || mayHaveGuarded ? .guards : .others
    }
}
