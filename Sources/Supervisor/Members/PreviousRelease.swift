// All that this release does only because the previous one may run beside it. Each release empties `PreviousRelease`, and the compiler
// then finds the code that has lost its reason. See CONTRIBUTING.md. Pure.

internal import PikoBase
internal import PikoControl
internal import PikoDocuments
internal import PikoGossip
internal import PikoRecords

/// How version 0.11.0 differs from this one.
enum PreviousRelease {
    /// It states no release number, but has this word in its version and in the report of its trial run.
    static let mark = "sessions"
    /// It judges other nodes by these words in their versions, and looks for the last one at the end.
    static let expectedMarks = [mark, "unattended", "hosting", "access", "members", "records", "claims"]
    /// It upgrades only to a program whose trial run reports these.
    static let expectedFlags = [mark, "unattended", "hosting", "access"]
    /// It hands most tenants over below this key, with a number.
    static let tenantPrefix = "upstream.tenants."

    /// Its workers announce the first field, but not the second.
    private static let newestField = ControlFeatures(field: .listeners)
    private static let laterField = ControlFeatures(field: .stoppedSession)

    /// Whether a worker with these features runs the previous release.
    static func isWorker(_ features: ControlFeatures) -> Bool { !features.contains(laterField) }

    /// While there are rules, it writes a barrier into the shared settings, and puts it back whenever another node removes it.
    static func restoresBarrier(in map: RecordMap) -> Bool { map.count(of: .rule) > 0 }

    /// Why a live upgrade must not begin: the running program, one of its workers or another node is older than the previous release.
    static func obstacle(toTakingOver state: TakenState, members: [GossipNode]) -> String? {
        if ReleaseNumber(version: state.writtenBy) ?? .oldest < .previous {
            let need = "a live upgrade needs version \(BuildInfo.previousVersion), not \(state.writtenBy)"
            return "\(need); upgrade to that one first, or restart the server"
        }
        if let worker = state.workers.first(where: { !$0.features.contains(newestField) }) {
            let ways = "wait until it has ended, set reload.drain_timeout, or restart the server"
            return "worker \(worker.worker) still runs version \(worker.version); \(ways)"
        }
        let live = members.filter { $0.status == .active || $0.status == .draining }
        return live.first(where: \.isTooOld)?.upgradeAdvice
    }
}

/// Something stored that the previous release would get wrong.
struct RollbackObstacle {
    /// What that release does with it. Follows "the other version".
    let fault: String
    /// What makes a rollback possible.
    var cure = "remove that key"
}

extension Roster {
    /// Includes the members that are down, because they may return.
    var memberOfEarlierRelease: Entry? { others.first { $0.member.release < .own } }

    /// Refuses a change that the previous release could not apply, while a member runs it.
    func requireOwnRelease(for field: String) throws(Refusal) {
        guard let node = memberOfEarlierRelease else { return }
        throw Refusal(.conflict, field: field, "node \(label(node.id)) runs a version that can't apply this; upgrade it first")
    }
}
