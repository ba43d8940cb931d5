// How reports become visits, their limits, and the division of a full store.

import PikoControl
import PikoDocuments
import PikoHelperJobs
import PikoJSON
import PikoReactor
import Testing

@testable import PikoEvents
@testable import PikoSupervisor

@Suite struct VisitTests {
    private let start = UnixTime(seconds: 10_000_000)
    private let device = "acme/box-abcdefghijkmnpqrstuv"

    private func report(_ visitor: String, _ endpoint: String = "acme/ssh", from address: String = "192.0.2.7", at second: Int = 0)
        -> VisitReport
    {
        let time = UInt64((start + .seconds(second)).milliseconds)
        return VisitReport(visitor: visitor, endpoint: endpoint, address: address, first: time, last: time)
    }

    private func documents(_ bytes: [UInt8]?) -> [VisitDocument] {
        let lines = EventLines(bytes: bytes ?? [])
        return lines.lines.compactMap { lines.visit($0, showsLength: true) }
    }

    private func openDetails(_ open: OpenVisits, of subject: String) -> [String] {
        documents(open.find(EventQuestion(subject: subject, limit: 2_000), at: start).bytes).map { "\($0.subject) \($0.detail)" }.sorted()
    }

    @Test func aVisitEndsAtItsLastReport() throws {
        var open = OpenVisits()
        let began = documents(open.note(report("user ada"), at: start))
        #expect(began.map(\.detail) == ["user ada from 192.0.2.7"])
        #expect(open.note(report("user ada", at: 35), at: start + .seconds(35)) == nil)
        #expect(open.note(report("user ada", at: 69), at: start + .seconds(70)) == nil)
        // Another worker's report comes late.
        #expect(open.note(report("user ada", at: 30), at: start + .seconds(71)) == nil)
        #expect(open.keys(unusedSince: start + .seconds(68)).isEmpty)
        #expect(open.find(EventQuestion(), at: start + .seconds(90)).bytes.isEmpty)

        let key = try #require(open.keys(unusedSince: start + .seconds(69)).first)
        let ended = documents(open.end(key, ifUnusedSince: start + .seconds(69)))
        #expect(ended.map(\.detail) == ["user ada from 192.0.2.7, after 69 s"])
        #expect(ended.map(\.time.time) == [start + .seconds(69)])
        #expect(open.visits.isEmpty)
    }

    @Test func aVisitFromBeforeACrashEndsOnceAndIsNotContinued() {
        var before = OpenVisits()
        before.node = "first"
        before.firstNode = "first"
        _ = before.note(report("user ada"), at: start)
        var after = before
        after.node = "second"

        let lines = documents(after.note(report("user ada", at: 3_600), at: start + .seconds(3_600)))
        #expect(lines.map(\.detail) == ["user ada from 192.0.2.7, after 0 s", "user ada from 192.0.2.7"])
        let ended = documents(before.end(VisitKey(report("user ada")), ifUnusedSince: start))
        #expect(ended.map(\.id) == [lines[0].id])
    }

    @Test func aNameFindsItsPersonOwnerEndpointOrDevice() {
        var open = OpenVisits()
        for one in [report("user ada", device + "-ssh"), report("token ada", "bob-web"), report("login eve@example.com", "acme/web-2")] {
            _ = open.note(one, at: start)
        }
        let counts = ["ada": 2, "user ada": 1, "eve@example.com": 1, "acme": 2, "bob": 1, device: 1, "acme/web": 0, "user": 0, "": 3]
        for (name, count) in counts { #expect(openDetails(open, of: name).count == count, "\(name)") }
        #expect(documents(open.find(EventQuestion(subject: "acme/berlin", realName: device), at: start).bytes).count == 1)
    }

    @Test func aPersonsFurtherVisitsAreMergedUntilSomeEnd() {
        var open = OpenVisits(personMax: 3)
        for round in 0..<2 {
            for number in 0..<10 { _ = open.note(report("user ada", from: "192.0.2.\(number)"), at: start) }
            #expect(open.visits.count == 4, "round \(round)")
            #expect(openDetails(open, of: "acme").first == "acme/* user ada from *, for 0 s")
            for key in open.keys(unusedSince: start) { _ = open.end(key, ifUnusedSince: start) }
        }
    }

    @Test func inventedHoldersLeaveRoomForOthers() {
        var open = OpenVisits(countMax: 200)
        for tenant in 0..<10 {
            for number in 0..<300 { _ = open.note(report("token \(number)", "loud\(tenant)/web"), at: start) }
        }
        #expect(open.visits.count < 300)
        #expect(openDetails(open, of: "loud0").first == "loud0/* token * from *, for 0 s")
        for visitor in ["user ada", "login eve@example.com"] {
            _ = open.note(report(visitor, "loud0/web"), at: start)
            #expect(openDetails(open, of: visitor) == ["loud0/web \(visitor) from 192.0.2.7, for 0 s"])
        }
    }

    private func line(_ visitor: String, _ endpoint: String = "acme/ssh", at second: Int) -> [UInt8] {
        VisitKey(report(visitor, endpoint)).line(.connected, at: start + .seconds(second), node: "n", firstNode: "n")
    }

    @Test func aFullStoreCutsTheLargestGroupsLargestPersonAndThenItsOldestLines() {
        var store = EventLines(bytes: line("user ada", at: 0) + line("token quiet", "beta/ssh", at: 1) + line("token small", at: 2))
        for second in 3..<1_000 { store.bytes += line("token busy", at: second) }
        store.trim(to: 80_000)
        #expect(documents(store.bytes).prefix(3).map(\.visitor) == ["user ada", "token quiet", "token small"])
        #expect(store.bytes.count <= 60_000)

        for second in 1_000..<2_000 { store.bytes += line("token \(second)", at: second) }
        store.trim(to: 80_000)
        let kept = documents(store.bytes).map(\.visitor)
        #expect(kept.prefix(2) == ["user ada", "token quiet"])
        #expect(Array(kept.dropFirst(2)) == (2_002 - kept.count..<2_000).map { "token \($0)" })
        #expect(kept.count > 400)
    }

    @Test(arguments: ["acme/web", "web"]) func tokensWithoutAHolderCountAsOneVisitor(endpoint: String) {
        var open = OpenVisits(personMax: 3)
        for number in 0..<50 { _ = open.note(report("token #\(number)", endpoint), at: start) }
        #expect(open.visits.count == 4)
        #expect(openDetails(open, of: "token #*").count == 1)
        _ = open.note(report("token nightshift", endpoint), at: start)
        #expect(openDetails(open, of: "nightshift") == ["\(endpoint) token nightshift from 192.0.2.7, for 0 s"])

        var store = EventLines(bytes: line("token nightshift", endpoint, at: 0))
        for second in 1..<1_000 { store.bytes += line("token #\(second)", endpoint, at: second) }
        store.trim(to: 80_000)
        #expect(documents(store.bytes).first?.visitor == "token nightshift")
    }

    @Test func aChangeOutsideTheAuditLogHidesItsDetailFromTheLastRelease() throws {
        var event = EventDocument(at: start, number: 1)
        event.kind = .changed
        event.cause = "device.update"
        event.detail = "device.update by carol: failed"
        let lines = EventLines(bytes: EventLines.line(event, share: "pump"))
        let line = try #require(lines.lines.first)
        #expect(lines.json(line)?.text("detail") == "device.update")
        #expect(lines.event(line)?.detail == event.detail)
    }

    @Test func aSearchCanStartWithTheOldest() {
        var search = EventSearch(EventQuestion(first: EventDocument.firstID(at: start + .seconds(5)), limit: 3, isOldestFirst: true))
        search.scan(EventLines(bytes: (0..<30).flatMap { line("token \($0)", at: $0) }))
        #expect(documents(search.result.bytes).map(\.visitor) == ["token 5", "token 6", "token 7"])
    }

    @Test func anEndThatIsWrittenAgainAfterACrashHasTheSameID() throws {
        let folder = "/tmp/piko-visits-\(Random.number())"
        try FileContents.makePrivateDirectory(folder)
        defer { FileContents.removeDirectory(folder) }
        var open = OpenVisits()
        for second in [0, 9] { _ = open.note(report("token a\tb", at: second), at: start + .seconds(second)) }
        try OpenVisitFile(open, fetchedUntil: start).write(in: folder)

        var restored = OpenVisits()
        var fetchedUntil = UnixTime.zero
        let isWhole = OpenVisitFile.read(in: folder, into: &restored, fetchedUntil: &fetchedUntil)
        #expect(isWhole && fetchedUntil == start)
        let key = try #require(open.visits.keys.first)
        let first = open.end(key, ifUnusedSince: start + .days(1))
        let second = restored.end(key, ifUnusedSince: start + .days(1))
        #expect(first == second)
        #expect(documents(second).map(\.seconds) == [9])
    }
}
