// When certificates are ordered and renewed: the rules as tables, and a year on a simulated clock.

import PikoConfig
import PikoHelperJobs
import PikoJSON
import PikoServerSettings
import PikoTestKit
import Testing

@testable import PikoCertificates
@testable import PikoSupervisor

private let start = UnixTime(seconds: 1_800_000_000)

/// A schedule with its ledger and its clock.
private struct World {
    var schedule: CertificateSchedule
    var ledger = OrderLedger()
    var now = start
    private var attempts = 0

    init(_ names: [String] = [], hook: String = "") {
        var config = ServerConfig()
        var redirect = TCPPortConfig()
        redirect.route = .redirect
        (config.acme.acceptsTerms, config.acme.names, config.acme.dnsHook, config.proxy.ports) = (true, names, hook, [redirect])
        schedule = CertificateSchedule(directory: "", rules: CertificateNames(config, covered: []))
    }

    var due: [String] { schedule.plan(now: now).due }

    mutating func demand(_ name: String, by owner: String) { schedule.demands[name] = .init(endpoint: "", owner: owner, isClaimed: false) }

    /// Runs one order, and returns its challenge. Nil if a limit holds it back.
    @discardableResult
    mutating func order(_ name: String, failing failure: OrderFailure? = nil, length: Duration = .days(90)) -> ChallengeKind? {
        guard schedule.admit(name, by: ledger, now: now) else { return nil }
        let kind = schedule.chooseChallenges(for: name, now: now).first
        schedule.started(.order, for: name, now: now)
        attempts += 1
        if let failure {
            ledger.entries["\(attempts)"] = schedule.failed(name, failure, hasAccount: true, now: now)
        } else {
            let begin: UnixTime = now - .hours(1)
            ledger.entries["\(attempts)"] = schedule.issued(name, .init(notBefore: begin, notAfter: begin + length, id: "id"), now: now)
            ledger.prune(now: now, perDomain: 50)
        }
        return kind
    }

    /// Only what is stored survives.
    mutating func restart() {
        let stored = schedule.names.mapValues { ManagedName(life: $0.life.map { .init($0.json) }, record: .init($0.record.json)) }
        (ledger, schedule) = (OrderLedger(text: ledger.text), CertificateSchedule(directory: "", rules: schedule.rules))
        schedule.names = stored
        schedule.retry()
    }
}

/// The CA's own count of a limit.
private struct Bucket {
    let capacity: Double
    let seconds: Double
    var used = 0.0
    var last = start

    mutating func take(at now: UnixTime) {
        used = max(used - Double(now.seconds - last.seconds) * capacity / seconds, 0) + 1
        last = now
        #expect(used <= capacity)
    }
}

@Suite struct CertificateScheduleTests {
    private static let invalid = OrderFailure("no record", .validation)
    private static let years: [(Int64, Bool, Int)] = [(160, true, 3), (160, false, 3), (1_080, true, 4), (2_160, false, Rounds.of(52))]

    @Test(arguments: years) func aYearWithRestartsAndDaysWithoutTheCA(hours: Int64, hasWindows: Bool, count: Int) {
        let (length, names) = (Duration.hours(hours), (0..<count).map { "n\($0).example.com" } + ["broken.example.com"])
        var world = World(names)
        var (new, failures) = (Bucket(capacity: 50, seconds: 604_800), Bucket(capacity: 5, seconds: 3_600))
        var duplicates = names.map { _ in Bucket(capacity: 5, seconds: 604_800) }
        // A crash loop in the first hour, then a restart every nine days.
        var restarts = (1...20).map { (minute: Int64) in start + .seconds(minute * 60) }
        restarts += (1...41).map { (turn: Int64) in start + .days(turn * 9) }
        var (due, renewals) = (names.map { _ in start }, Int64(0))
        func next(_ name: String) -> UnixTime {
            max(world.schedule[name].next(at: world.now).at, world.schedule[name].hold.end(at: world.now))
        }
        while case let now = world.now, now < start + .days(365) {
            if now >= restarts[0] {
                restarts.removeFirst()
                world.restart()
                due = names.map(next)
            }
            // The CA is down on every 30th day, which hits each phase of the renewals.
            let isDown = (now.seconds - start.seconds) / 86_400 % 30 == 29
            for (index, name) in names.enumerated() where due[index] <= now {
                let life = world.schedule[name].life
                if let life { #expect(life.notAfter > now + .hours(12)) }
                if let life, world.schedule[name].next(at: now).task == .check {
                    let (first, last): (Duration, Duration) = (length * 58 / 100, length * 62 / 100)
                    let window = hasWindows && !isDown ? life.notBefore + first..<life.notBefore + last : nil
                    world.schedule.checked(name, window: window, retryAfter: .hours(isDown ? 1 : 24), now: now, random: UInt64(now.seconds))
                } else if isDown {
                    world.order(name, failing: OrderFailure("down", .unreachable))
                } else if index == count {
                    if world.order(name, failing: Self.invalid) != nil { failures.take(at: now) }
                } else if world.order(name, length: length) != nil {
                    duplicates[index].take(at: now)
                    if life == nil { new.take(at: now) } else if index == 0 { renewals += 1 }
                }
                due[index] = next(name)
            }
            world.now = max(now + .seconds(1), min(due.min() ?? now, restarts[0]))
        }
        #expect(names.count { world.schedule[$0].isValid(at: world.now) } == count)
        #expect(renewals * hours < 17_520)
    }

    /// The fault, its Retry-After, the seconds until the next order, whether --retry ends the wait, and whether a wildcard is given up.
    private static let pauses: [(OrderFault, Int, Int, Bool, Bool)] = [
        (.validation, 0, 1, true, false), (.unreachable, 0, 2, true, false), (.unreachable, 86_400, 1_800, true, false),
        (.other, 86_400, 1_800, true, false), (.rateLimit, 30, 30, false, false), (.rateLimit, 122_400, 122_400, false, true),
        (.rateLimit, 0, 3_600, true, true),
    ]

    @Test(arguments: pauses) func afterAFailure(fault: OrderFault, retryAfter: Int, wait: Int, yields: Bool, fallsBack: Bool) {
        var world = World(["*.a.test"], hook: "/hook")
        world.order("*.a.test", failing: OrderFailure("private", fault, retryAfter: .seconds(retryAfter)))
        #expect(world.due.isEmpty)
        #expect(world.schedule["*.a.test"].next(at: start).at == start + .seconds(wait))
        #expect(world.schedule.isBelowWildcard("app.a.test", now: start) != fallsBack)
        #expect(world.schedule["*.a.test"].reasonForAgents.hasPrefix(OrderFailure("", fault).cause.text))
        world.schedule.retry()
        #expect(world.due.isEmpty != yields)
    }

    @Test func aRetryTriesEachChallengeOnceAndTheProvenOneFirst() {
        var world = World(["main.test", "b.test"])
        var kinds = [
            world.order("main.test", failing: Self.invalid), world.order("main.test"), world.order("b.test", failing: Self.invalid),
        ]
        world.schedule.retry()
        while world.due.contains("b.test") { kinds.append(world.order("b.test", failing: Self.invalid)) }
        #expect(kinds == [.http, .tls, .tls, .tls, .http])
    }

    @Test func renewalsComeFirstAndNoTenantTakesAllPlaces() {
        var world = World(["main.test", "route.test", "old.test"])
        world.order("old.test", length: .days(3))
        world.now = start + .days(2)
        world.order("main.test")
        for name in ["a.test", "b.test", "c.test", "d.test"] { world.demand(name, by: "tenant") }
        #expect(world.due == ["old.test", "a.test", "b.test", "c.test", "d.test", "route.test", "main.test"])
        for name in ["a.test", "b.test", "c.test"] { world.schedule.started(.order, for: name, now: world.now) }
        #expect(world.due == ["old.test", "route.test", "main.test"])
    }

    @Test func aTenantsRateLimitHoldsUpOnlyThatTenantAndItIsTold() {
        var world = World()
        for name in ["a1.test", "a2.test", "b1.test"] { world.demand(name, by: String(name.prefix(1))) }
        world.order("a1.test", failing: OrderFailure("limit", .rateLimit, retryAfter: .hours(2)))
        let kinds = [world.order("a2.test"), world.order("b1.test")]
        #expect(kinds == [nil, .http])
        #expect(world.schedule["a2.test"].reasonForAgents.hasPrefix(OrderCause.rateLimit.text))
        // A clock that is set back does not lengthen the wait.
        #expect(world.schedule.plan(now: start - .days(1)).due.contains("a2.test"))
    }

    @Test func aBusyDomainGetsOneCertificateEvery202Minutes() {
        var (world, bucket, count) = (World(), Bucket(capacity: 50, seconds: 604_800), 0)
        while world.now < start + .days(21) {
            if world.order("n\(count).a.test") == nil {
                world.now = world.schedule["n\(count).a.test"].deferral?.until ?? start + .days(99)
                continue
            }
            bucket.take(at: world.now)
            count += 1
        }
        #expect(count == 199)
    }

    @Test func theCAsWindowCountsButCannotDelayTooLong() {
        let life = CertificateLife(notBefore: .zero, notAfter: UnixTime(seconds: 900), id: "id")
        var record = CertificateRecord()
        #expect(record.renewalTime(life).seconds == 600)
        let cases: [(Int64, Int64, Int64)] = [(100, 200, 107), (90, 300, 107), (2_000, 3_000, 750)]
        for (first, last, expected) in cases {
            record.checked(window: UnixTime(seconds: first)..<UnixTime(seconds: last), retryAfter: .zero, now: .zero, random: 7)
            #expect(record.renewalTime(life).seconds == expected)
        }
    }

    @Test(arguments: [(100, false), (122_500, true)]) func aReleasedRecordKeepsItsRateLimit(until: Int, isLimited: Bool) throws {
        let text = #"{"failures":1,"failed_at":100,"retry_at":102,"blocked_until":\#(until)}"#
        let record = CertificateRecord(try #require(JSONValue(document: Array(text.utf8))))
        #expect(record.isStuck == isLimited && record.cause == (isLimited ? .rateLimit : .other))
    }

    @Test func anotherCAOrAWrongClockEndsTheWait() {
        let life = CertificateLife(notBefore: start, notAfter: start + .days(90), directory: "staging")
        var record = CertificateRecord()
        record.follow(life, directory: "production")
        #expect(record.next(life, now: start) == (.order, .zero))
        _ = record.failed(OrderFailure("clock"), now: start + .days(999))
        #expect(record.next(life, now: start) == (.order, .zero))
    }

    @Test func anOrderThatKeepsFailingIsDroppedButOutlastsAnOutage() {
        var (record, failure) = (CertificateRecord(order: "url"), OrderFailure("down", .unreachable))
        for _ in 0..<20 { _ = record.failed(failure, now: start) }
        #expect(record.order == "url" && record.rejections == 0)
        failure.hasReachedCA = true
        let outcomes = (0..<5).map { _ in record.failed(failure, now: start) }
        #expect(outcomes == [.issued, .issued, .issued, .issued, .abandoned] && record.order.isEmpty)
    }

    @Test(arguments: [(50 as Int?, [25, 13, 6, 6]), (100, [50, 25, 13, 12]), (nil, [60, 60, 60, 60])])
    func eachTokenLeavesAsMuchAsItTakes(limit: Int?, expected: [Int]) {
        var ledger = OrderLedger()
        let limits = OrderLedger.Limits(perDomain: limit)
        let taken = ["a", "b", "c", OrderLedger.operatorName].map { owner in
            (0..<60).count { number in
                let entry = OrderLedger.Entry(time: start, name: "\(owner)\(number).piko.example.co.uk", owner: owner)
                guard ledger.deferral(of: entry, limits) == nil else { return false }
                ledger.entries[entry.name] = entry
                return true
            }
        }
        #expect(taken == expected)
        #expect(limit == nil || ledger.deferral(of: .init(time: start, name: "other.co.uk", owner: "a"), limits) == nil)
        #expect(ledger.deferral(of: .init(time: start, name: "a0.piko.example.co.uk", owner: "a", isRenewal: true), limits) == nil)
    }

    @Test(arguments: [("a", false, true), ("a", true, false), ("b", false, false), (OrderLedger.operatorName, false, false)])
    func aTokenGetsHalfOfTheOrders(owner: String, isRenewal: Bool, waits: Bool) {
        var ledger = OrderLedger()
        var order = OrderLedger.Entry(time: start, name: "new.test", owner: owner, isRenewal: isRenewal)
        for number in 0..<149 { ledger.entries["\(number)"] = .init(time: start, name: "d\(number).test", owner: "a") }
        #expect(ledger.deferral(of: order, .init()) == nil)
        ledger.entries["failed"] = .init(time: start, name: "failed.test", owner: "a", outcome: .invalid)
        let reason = "its token or tenant has used its share of the limit of 300 orders in 3 hours"
        #expect(ledger.deferral(of: order, .init())?.text == (waits ? reason : nil))
        order.time = start + .hours(3)
        #expect(ledger.deferral(of: order, .init()) == nil)
    }

    @Test func ordersAndDuplicatesAreLimited() {
        var ledger = OrderLedger()
        for number in 0..<300 { ledger.entries["\(number)"] = .init(time: start, name: "d\(number / 5).test", owner: "-") }
        let later = OrderLedger.Entry(time: start + .days(1), name: "d0.test", owner: "-", isRenewal: true)
        #expect(ledger.deferral(of: .init(time: start, name: "new.test", owner: "-"), .init())?.text.contains("300 orders") == true)
        #expect(ledger.deferral(of: later, .init())?.text.contains("5 certificates for this name") == true)
        #expect(ledger.deferral(of: later, .init(countsDuplicates: false)) == nil)
    }

    @Test func namesFollowTheConfiguration() throws {
        var config = ServerConfig()
        config.acme.acceptsTerms = true
        config.proxy.publicURL = "https://*.Piko.test:8443"
        config.proxy.routes = try ["shop.test=a", "*.wild.test=a", "www.own.test=a"].map { try HostRoute(settingText: $0) }
        var tenant = TenantConfig()
        (tenant.id, tenant.domains) = ("acme", ["acme.test"])
        config.upstream.tenants = [tenant]
        let names = CertificateNames(config, covered: ["*.own.test"])
        #expect(names.configured.keys.sorted() == ["piko.test", "shop.test"] && names.main == "piko.test")
        #expect(Array(names.uncertifiable.keys) == ["*.wild.test"])
        let endpoints = ["App", "acme/app", "other/app", "a.b", "a_b", "*", "-a", "../a"]
        #expect(endpoints.flatMap(names.hosts(ofEndpoint:)).compactMap(ACMEConfig.certificateName) == ["app.piko.test", "app.acme.test"])
        config.upstream.tenants[0].domains.append("new.test")
        #expect(CertificateNames(config, covered: []).hosts(ofEndpoint: "acme/app") == ["app.acme.test", "app.new.test"])
        config.upstream.tenants = [tenant]
        config.rules.host = "Login.test:8443"
        #expect(CertificateNames(config, covered: []).configured["login.test"] != nil)
        config.acme.dnsHook = "/hook"
        #expect(CertificateNames(config, covered: []).zones == ["acme.test", "piko.test", "wild.test"])
    }
}
