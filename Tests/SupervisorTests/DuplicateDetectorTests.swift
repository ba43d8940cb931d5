// Two nodes find cloned devices, and take neither a restart nor a second tunnel for a clone.

import PikoBase
import PikoGossip
import Testing

@testable import PikoSupervisor

/// Two detectors, whose notes reach each other at once.
private final class TwoNodes {
    var detectors = [DuplicateDetector(), DuplicateDetector()]
    var devices: [[String: Set<UInt64>]] = [[:], [:]]
    var isPartitioned = false
    /// Instances whose sessions end at the next ping.
    var dead: Set<UInt64> = []
    private(set) var reports = [0, 0]
    private(set) var notes = 0
    private var now = Instant(nanoseconds: 1)

    var listed: [Int] { detectors.map(\.duplicates.count) }
    var isIdle: Bool { notes == 0 && detectors.allSatisfy(\.isIdle) }

    func connect(_ instance: UInt64, at node: Int, as device: String = "pump", isSuspect: Bool = false) {
        devices[node][device, default: []].insert(instance)
        detectors[node].check(device, isSuspect: isSuspect)
    }

    func run(seconds: Int) {
        for step in 0..<seconds * 2 {
            let (node, own) = (step % 2, devices[step % 2])
            now = now + .milliseconds(500)
            for action in detectors[node].tick(now: now, peers: isPartitioned ? [] : ["other"], local: { own[$0] ?? [] }) {
                switch action {
                case .publish(let note, let isPresent):
                    notes += isPresent ? 1 : -1
                    if !isPartitioned { detectors[1 - node].heard(note, from: "other", isPresent: isPresent) }
                case .ping(let device): devices[node][device]?.subtract(dead)
                case .report: reports[node] += 1
                }
            }
        }
    }
}

@Suite struct DuplicateDetectorTests {
    private let nodes = TwoNodes()

    @Test(arguments: [0, 1], [0, 60]) func aCloneIsReportedOnceAndUntilItStops(node: Int, delay: Int) {
        nodes.connect(1, at: 0)
        nodes.run(seconds: delay)
        nodes.connect(2, at: node)
        nodes.run(seconds: 29)
        #expect(nodes.listed == [0, 0])
        nodes.run(seconds: 5)
        #expect(nodes.listed == [1, node])
        nodes.run(seconds: 100)
        nodes.devices[node]["pump"]?.remove(2)
        nodes.run(seconds: 15)
        #expect(nodes.reports == [1, node] && nodes.isIdle)
    }

    @Test(arguments: [1, 2]) func repeatedPowerCutsAreNoClone(nodeCount: Int) {
        for life in 0..<20 {
            nodes.dead = Set(0..<UInt64(life))
            nodes.connect(UInt64(life), at: life % nodeCount)
            nodes.run(seconds: 4)
        }
        nodes.run(seconds: 60)
        #expect(nodes.reports == [0, 0] && nodes.isIdle)
    }

    @Test func secondTunnelsAndOtherTenantsAreNoClones() {
        for node in 0...1 { nodes.connect(1, at: node) }
        nodes.connect(2, at: 1, as: "acme/pump")
        nodes.run(seconds: 60)
        #expect(nodes.reports == [0, 0] && nodes.isIdle)
    }

    @Test func notesOfAnUnreachableNodeDoNotCount() {
        for node in 0...1 { nodes.connect(UInt64(node), at: node) }
        nodes.run(seconds: 5)
        nodes.isPartitioned = true
        nodes.run(seconds: 60)
        #expect(nodes.reports == [0, 0])
    }

    @Test func aLargeFleetIsCheckedInTurnsAndSuspectsGoFirst() {
        for number in 0..<10_000 { nodes.connect(1, at: 0, as: "d\(number)") }
        nodes.devices[1]["pump"] = [2]
        nodes.connect(1, at: 0, isSuspect: true)
        nodes.run(seconds: 34)
        #expect(nodes.listed == [1, 1] && nodes.notes <= 502)
    }

    @Test func aNoteFitsIntoGossip() throws {
        let note = GossipNote.device(try #require(DeviceNote(device: String(repeating: "d", count: 200), instance: .max)))
        #expect(GossipNote(note.text) == note && note.text.utf8.count <= GossipLimits.textBytesMax)
        #expect(DeviceNote(device: "a b", instance: 1) == nil && GossipNote("//device pump x") == nil)
    }
}
