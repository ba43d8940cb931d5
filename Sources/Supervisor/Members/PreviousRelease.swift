// All that this release does only because the previous one may run beside it. Each release empties `PreviousRelease`, and the compiler
// then finds the code that has lost its reason. See CONTRIBUTING.md. Pure.

internal import PikoBase
internal import PikoControl
internal import PikoDocuments
internal import PikoFeatureSeam
internal import PikoGossip

/// How version 0.12.0 differs from this one.
enum PreviousRelease {
    /// Its workers refuse a bundle of credentials with summaries or numbers of pairs.
    static func needsWholeBundles(workerVersion: String) -> Bool { ReleaseNumber(version: workerVersion) ?? .oldest < .own }

    /// Its workers announce this field, and those of earlier releases don't.
    private static let newestField = ControlFeatures(field: .stoppedSession)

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

extension Roster {
    /// The live members that run a release before the previous one.
    var tooOld: [MemberRecord] { live.map(\.member).filter(\.isTooOld) }

    /// Includes the members that are down, because they may return.
    var memberOfEarlierRelease: Entry? { others.first { $0.member.release < .own } }

    /// Refuses a change that the previous release could not apply, while a member runs it.
    func requireOwnRelease(for field: String) throws(Refusal) {
        guard let node = memberOfEarlierRelease else { return }
        throw Refusal(.conflict, field: field, "node \(label(node.id)) runs a version that can't apply this; upgrade it first")
    }
}
