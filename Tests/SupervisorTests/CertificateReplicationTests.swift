// Who may order a name, and which files a record may name.

import PikoTestKit
import Testing

@testable import PikoCertificates
@testable import PikoSupervisor

@Suite struct CertificateReplicationTests {
    /// Nodes ask, answer and conclude in a random order. Nobody releases a turn.
    @Test func exactlyOneNodeGetsATurn() {
        for seed: UInt64 in 1...300 {
            var random = SeededGenerator(seed: seed)
            var tables = [TurnTable](repeating: TurnTable(), count: 3)
            var (steps, isRefused, winners) = ([0, 0, 0], [false, false, false], 0)
            while let node = steps.indices.filter({ steps[$0] < 4 }).randomElement(using: &random) {
                let subjects = seed % 2 == 0 ? ["\(seed).test"] : ["shop\(node).test", TurnTable.account]
                let peer = (node + steps[node]) % 3
                switch steps[node] {
                case 0: _ = tables[node].request(subjects)
                case 3: if tables[node].conclude(isPermitted: !isRefused[node]) { winners += 1 }
                default: if !tables[peer].permits(subjects, to: "n\(node)", own: "n\(peer)") { isRefused[node] = true }
                }
                steps[node] += 1
            }
            #expect(winners == 1, "seed \(seed)")
        }
    }

    @Test func aRecordNamesOnlyTheFilesOfValidNames() {
        for item in [StorageItem.account, .certificate("*.a.test"), .certificate("a.json"), .state("a.pem"), .state("*.a.test")] {
            #expect(StorageItem(path: item.path) == item)
        }
        for path in [
            "", "orders", "certificates/../a.test.pem", "certificates/a.test.json", "state/A.test.json", "/a.test.pem", "state/.json",
        ] {
            #expect(StorageItem(path: path) == nil, "\(path)")
        }
    }
}
