// Shards of usage through random histories of crashes, partitions, lost disks, restores and clones.

import PikoTestKit
import Testing

@testable import PikoRecords

private func rows(_ requests: [String: UInt64]) -> UsageRows {
    requests.mapValues { count in
        var row = UsageRow()
        row[.requests] = count
        return row
    }
}

private func pull(into ledger: inout UsageLedger, from other: UsageAccount) throws {
    var first: UInt64 = 0
    repeat {
        let request = try #require(UsageRequest.read(ledger.request(from: first).bytes))
        let page = try #require(UsagePage.read(other.answer(request).bytes))
        for shard in page.shards { ledger.merge(shard) }
        first = page.next
    } while first != 0
}

/// Beside each account, the model keeps the set of requests that have reached it.
private struct Machine {
    var account: UsageAccount
    var totals: UInt64 = 0
    var known: Set<Int> = []

    var requests: Int { Int(account.ledger.total(of: "acme")[.requests]) }
}

private struct History {
    var random: SeededGenerator
    var running: [Machine] = []
    var disks: [Machine] = []
    var backups: [Machine] = []
    var sent = 0

    init(seed: UInt64, nodes: Int) {
        random = SeededGenerator(seed: seed)
        for _ in 0..<nodes { running.append(Machine(account: UsageAccount(run: random.next()))) }
        disks = running
        backups = running
    }

    mutating func pick(_ count: Int) -> Int { Int.random(in: 0..<count, using: &random) }

    mutating func start(_ node: Int, from disk: Machine) throws {
        var machine = disk
        machine.account = UsageAccount(run: random.next())
        machine.account.follow(try #require(UsageAccount.read(disk.account.bytes)), totals: rows(["acme": disk.totals])) { $0 }
        running[node] = machine
        disks[node] = machine
    }

    mutating func exchange(to node: Int, from other: Int) throws {
        let source = running[other]
        try pull(into: &running[node].account.ledger, from: source.account)
        running[node].known.formUnion(source.known)
    }

    mutating func gather() throws { for other in running.indices { try exchange(to: 0, from: other) } }

    mutating func step(foldsBlindly: Bool) throws {
        let node = pick(running.count)
        let other = pick(running.count)
        switch pick(16) {
        case 0: try start(node, from: disks[node])
        case 1: try start(node, from: disks[other])
        case 2: try start(node, from: backups[other])
        case 3: backups[node] = running[node]
        case 4, 5: disks[node] = running[node]
        case 6...8: try exchange(to: node, from: other)
        case 9 where foldsBlindly:
            let names = running[node].account.ledger.names
            running[node].account.ledger.fold(names)
        default:
            sent += 1
            running[node].totals += 1
            running[node].known.insert(sent)
            let totals = rows(["acme": running[node].totals])
            running[node].account.count(totals) { $0 }
        }
    }

    /// As the first node does it in a whole cluster.
    mutating func fold() throws {
        try gather()
        let ended = running[0].account.ledger.names.subtracting(running.map(\.account.run))
        running[0].account.ledger.fold(ended)
        for node in running.indices { try exchange(to: node, from: 0) }
        disks = running
        // An older backup could hold what a lost node counted last, which no longer counts.
        for node in backups.indices where !backups[node].known.isSubset(of: running[0].known) { backups[node] = running[node] }
    }
}

@Suite struct UsageLedgerTests {
    @Test func requestsWithoutAnAgentAreStoredAndSpread() throws {
        var account = UsageAccount(run: 1)
        var ledger = UsageLedger()
        var totals = rows(["a": 2])
        for count: UInt64 in [0, 3, 4] {
            totals["a"]?[.noAgent] = count
            account.count(totals) { $0 + "/" }
            try pull(into: &ledger, from: account)
            #expect(ledger.total(of: "a/") == totals["a"])
            #expect(UsageAccount.read(account.bytes) == account)
            #expect(account.answer(try #require(UsageRequest.read(ledger.request().bytes))).shards.isEmpty)
        }
    }

    @Test(arguments: [(nodes: 3, seeds: 20), (nodes: 100, seeds: 1)])
    func everyRequestThatReachedASurvivorCountsOnce(nodes: Int, seeds: Int) throws {
        for seed in 1...seeds {
            var history = History(seed: UInt64(seed), nodes: nodes)
            for _ in 0..<3 {
                for _ in 0..<120 { try history.step(foldsBlindly: false) }
                try history.fold()
                #expect(history.running.allSatisfy { $0.requests == $0.known.count }, "seed \(seed)")
                #expect(history.running[0].account.ledger.names.count <= nodes + UsageLedger.endedMax)
            }
        }
    }

    @Test func evenFoldsOnBothSidesOfAPartitionCountNothingTwice() throws {
        for seed: UInt64 in 1...20 {
            var history = History(seed: seed, nodes: 4)
            for _ in 0..<400 {
                try history.step(foldsBlindly: true)
                #expect(history.running.allSatisfy { $0.requests <= $0.known.count }, "seed \(seed)")
            }
        }
    }

    @Test func totalsThatOnlyTheNodesOwnFileHasCountOnce() {
        var crashed = UsageAccount(run: 1)
        crashed.count(rows(["acme": 3])) { $0 }
        var next = UsageAccount(run: 2)
        next.follow(crashed, totals: rows(["acme": 5])) { $0 }
        crashed.count(rows(["acme": 4])) { $0 }
        next.merge(crashed)
        #expect(next.ledger.total(of: "acme")[.requests] == 5)
    }

    @Test func aRunThatWasFoldedTooEarlyCountsOnAfterAnUpgrade() {
        var account = UsageAccount(run: 1)
        account.count(rows(["acme": 3])) { $0 }
        account.ledger.merge(UsageShard(runs: [1, 100], rows: rows(["acme": 3])))
        account.count(rows(["acme": 8])) { $0 }
        var upgraded = UsageAccount(run: 1)
        upgraded.follow(account, totals: rows(["acme": 8])) { $0 }
        upgraded.count(rows(["acme": 10])) { $0 }
        #expect(upgraded.ledger.total(of: "acme")[.requests] == 10)
    }

    @Test func manyTenantsTravelInPages() throws {
        var full = UsageAccount(run: 1)
        let tenants = rows(Dictionary(uniqueKeysWithValues: (0..<4_096).map { ("t\($0)", 1) }))
        for run: UInt64 in 1...5 { full.ledger.merge(UsageShard(runs: [run], rows: tenants)) }
        var copy = UsageLedger()
        #expect(full.answer(copy.request()).next == 5)
        try pull(into: &copy, from: full)
        #expect(copy == full.ledger && full.answer(copy.request()).shards.isEmpty)
    }

    @Test func aDamagedFileIsNeverRead() {
        var account = UsageAccount(run: 1)
        account.count(rows(["acme": .max])) { $0 }
        let bytes = account.bytes
        #expect(UsageAccount.read(bytes) == account)
        for index in bytes.indices {
            var changed = bytes
            changed[index] ^= 0x80
            #expect(UsageAccount.read(changed) == nil && UsageAccount.read(Array(bytes[..<index])) == nil)
        }
    }
}
