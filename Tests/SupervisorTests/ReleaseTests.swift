// How releases recognise each other, which of them may meet, and which may open a state folder.

import PikoBase
import PikoControl
import PikoGossip
import PikoJSON
import PikoMigrations
import Testing

@testable import PikoSupervisor

@Suite struct ReleaseTests {
    private static let previous = "0.12.0+r12+sessions+unattended+hosting+access+members+records+claims"
    private static let tooOld = "0.11.0+sessions+unattended+disks+hosting+access+members+records+claims"

    private func node(_ version: String, _ status: GossipNodeStatus = .active) -> GossipNode {
        var node = GossipNode(id: "n6", incarnation: 1, address: GossipAddress("192.0.2.1:8003"), status: status)
        node.version = version
        return node
    }

    private func state(writtenBy version: String, worker features: ControlFeatures = .own) -> TakenState {
        let program = TakenState.Program(path: "/piko", descriptor: 3)
        var state = TakenState(
            started: 1, directKey: [], isOutOfUse: false, currentGeneration: 1, nextGeneration: 2, nextWorker: 2, routesVersion: 0,
            settings: [], counters: 4, supervisorProgram: program, workerProgram: program)
        state.writtenBy = version
        var worker = TakenState.Worker(worker: 1, generation: 1, place: 0, slab: 1, pid: 9, link: 5, passed: 0, pinged: 0, held: [])
        worker.version = "0.11.0"
        worker.features = features
        state.workers = [worker]
        return state
    }

    @Test func aNodeIsJudgedByWhatItAnnounces() {
        let table: [(String, ReleaseNumber)] = [
            ("0.2.0", .oldest), (Self.tooOld, .oldest), (Self.previous, .previous), (ReleaseNumber.announcedVersion, .own), ("", .own),
            ("0.14.0+r14", ReleaseNumber(14)), ("+r", .oldest), ("x+r99999999999999999999", .oldest),
        ]
        for (version, release) in table { #expect(node(version).release == release, "\(version)") }
    }

    @Test func aTrialReportNamesItsRelease() {
        #expect(TrialReport(json: TrialReport.own).release == .own)
        #expect(TrialReport(json: JSONValue(fields: ["release": .integer(12)])).release == .previous)
        #expect(TrialReport(json: JSONValue(fields: ["sessions": .bool(true)])).release == .oldest)
    }

    @Test func aLiveUpgradeNeedsThePreviousReleaseEverywhere() {
        func obstacle(_ state: TakenState, _ members: [GossipNode] = []) -> String {
            PreviousRelease.obstacle(toTakingOver: state, members: members) ?? "none"
        }
        let good = state(writtenBy: "0.12.0")
        #expect(obstacle(good, [node(Self.previous), node(Self.tooOld, .left), node(Self.tooOld, .unreachable)]) == "none")
        #expect(obstacle(state(writtenBy: "0.11.0")).hasPrefix("a live upgrade needs version 0.12.0, not 0.11.0;"))
        let oldWorker = ControlFeatures.own.subtracting(ControlFeatures(field: .stoppedSession))
        #expect(obstacle(state(writtenBy: "0.12.0", worker: oldWorker)).hasPrefix("worker 1 still runs version 0.11.0;"))
        #expect(obstacle(good, [node(Self.tooOld, .draining)]).hasPrefix("node n6 is older than 0.12.0;"))
    }

    @Test(arguments: [
        ("", "0.11.0\n"), ("\0\0\0", "0.11.0\n"), ("0.9.0\n", "0.11.0\n"), ("0.11.0\r\n", "0.11.0\r\n"), ("0.12.0\n", "0.12.0\n"),
    ])
    func theFormatOfAFolderNeverGoesDown(stored: String, saved: String) {
        #expect(StoredFormat.problem(of: Array(stored.utf8)) == nil)
        #expect(StoredFormat.contents(after: Array(stored.utf8)) == Array(saved.utf8))
    }

    @Test(arguments: ["0.14.0", "0.100.0", "1.0.0"]) func aFolderOfALaterReleaseIsRefused(version: String) {
        #expect(StoredFormat.problem(of: Array("\(version)\n".utf8))?.hasPrefix("needs Piko \(version) or later, and this is") == true)
    }
}
