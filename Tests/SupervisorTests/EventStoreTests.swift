// The bounds and formats of stored events and conditions.

import PikoDocuments
import PikoHelperJobs
import PikoJSON
import PikoReactor
import Testing

@testable import PikoEvents
@testable import PikoSupervisor

@Suite struct EventStoreTests {
    private let start = UnixTime(seconds: 10_000_000)

    private static let shares: [(sizes: [String: Int], excess: [String: Int])] = [
        (["a": 60, "b": 40], [:]),
        (["a": 500, "b": 40], ["a": 440]),
        (["a": 500, "b": 400, "c": 20], ["a": 460, "b": 360]),
        (["a": 40, "b": 40, "!audit": 50], ["a": 15, "b": 15]),
        (["a": 10, "!audit": 500], ["!audit": 410]),
    ]

    @Test(arguments: shares.indices) func theLargestSharesGiveWay(index: Int) {
        #expect(EventShare.excess(of: Self.shares[index].sizes, room: 100) == Self.shares[index].excess)
    }

    private func lines(_ share: String, _ seconds: Range<Int>) -> EventLines {
        EventLines(bytes: seconds.flatMap { EventLines.line(EventDocument(at: start + .seconds($0), number: 0), share: share) })
    }

    private func seconds(of subject: String, in archive: EventArchive) -> [Int64] {
        var searches = [EventSearch(EventQuestion(subject: subject, limit: 2, showsChanges: true))]
        archive.run(&searches)
        let found = searches[0].result
        return found.lines.compactMap(found.event).map { $0.time.time.seconds - start.seconds }
    }

    @Test func aFlappingOwnerPushesOutOnlyItsOwnEvents() throws {
        var archive = EventArchive(folder: "/tmp/piko-events-\(Random.number())", bytesMax: 32_768)
        defer { FileContents.removeDirectory(archive.folder) }
        try archive.append(lines(EventShare.audit, 0..<1), at: start)
        try archive.append(lines("quiet/", 1..<2), at: start)
        for round in 1..<20 { try archive.append(lines("loud/", (round * 15)..<(round * 15 + 15)), at: start) }
        #expect(archive.size <= 32_768)
        #expect(archive.overflow?.share == "loud/")

        archive = EventArchive(folder: archive.folder)
        archive.refresh(at: start)
        #expect(seconds(of: EventShare.audit, in: archive) == [0])
        #expect(seconds(of: "quiet", in: archive) == [1])
        #expect(seconds(of: "loud", in: archive) == [299, 298])

        archive.refresh(at: start + .days(31))
        #expect(try FileContents.names(in: archive.folder).isEmpty)
    }

    @Test func everyAppendIsSyncedBeforeItReturns() throws {
        var archive = EventArchive(folder: PowerCut.newFolder())
        defer { FileContents.removeDirectory(archive.folder) }
        for count in 1...3 {
            try archive.append(lines("a", (count - 1)..<count), at: start)
            #expect(PowerCut.leaves(of: archive.folder + "/log1-1") == lines("a", 0..<count).bytes)
        }
    }

    @Test func aCutOrChangedLineIsNoEvent() {
        let whole = lines("a", 0..<1).bytes
        for place in whole.indices {
            var changed = whole
            changed[place] ^= 1
            for damaged in [EventLines(bytes: changed), EventLines(bytes: Array(whole[..<place]))] {
                #expect(damaged.lines.compactMap(damaged.event).isEmpty)
            }
        }
    }

    @Test func aStoredConditionKeepsItsForm() throws {
        let text = Array(#"["outage","acme/web","","acme/","link_silent","why",5000,6,7,8000,1,2]"#.utf8)
        let json = try JSONValue.parse(text.span)
        let (key, condition) = try #require(Condition.read(json))
        #expect(condition.isOpen && condition.alert == .sent && condition.failedRequests == 7)
        #expect(condition.json(key) == json)
    }

    @Test func anOldCopyOpensNothingAgain() throws {
        let conditions = ConditionTable()
        let key = Condition.Key(.outage, "web")
        conditions.begin(key, Condition(since: start), at: start)
        let old = try #require(conditions[key])
        // This node's clock is behind.
        conditions.close(key, since: start - .seconds(9), at: start - .seconds(9))
        conditions.merge(key, old)
        #expect(!conditions.isOpen(.outage, "web"))
    }

    @Test func aFullTableEvictsTheOldest() {
        let conditions = ConditionTable(countMax: 100)
        for number in 0..<500 {
            let now = start + .seconds(number)
            conditions.write(Condition.Key(.outage, "\(number)"), Condition(share: "loud/", since: now), at: now)
        }
        #expect((0..<500).filter { conditions.isOpen(.outage, "\($0)") } == Array(500 - conditions.count..<500))
    }

    @Test func anOwnerWithManyNamesTakesNobodysPlace() {
        let conditions = ConditionTable(countMax: 100)
        conditions.write(Condition.Key(.outage, "web"), Condition(share: "quiet/", since: start), at: start)
        for number in 0..<500 { conditions.write(Condition.Key(.outage, "\(number)"), Condition(share: "loud/", since: start), at: start) }
        #expect(conditions.count <= 100 && conditions.dropped > 400 && conditions.isOpen(.outage, "web"))
    }
}
