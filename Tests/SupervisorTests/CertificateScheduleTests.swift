// When certificates are ordered and renewed: the rules one by one, and a year on a simulated clock.

import PikoConfig
import PikoHelperJobs
import Testing

@testable import PikoSupervisor
@testable import PikoServerSettings

@Suite struct CertificateScheduleTests {
    private static let (hour, day): (Int64, Int64) = (3_600, 86_400)
    private static let start: Int64 = 1_800_000_000

    /// A server and a CA. The CA keeps its own count of Let's Encrypt's limits.
    private struct World {
        let length: Int64
        let hasWindows: Bool
        var lives: [String: CertificateLife] = [:]
        var records: [String: CertificateRecord] = [:]
        var ledger = OrderLedger()
        var held: [String: Int64] = [:]
        var restarted: Set<String> = []
        var orders: [(time: Int64, name: String, isNew: Bool, isValid: Bool)] = []

        func next(_ name: String, _ now: Int64) -> (task: CertificateRecord.Task, at: Int64) {
            let next = records[name, default: .init()].next(lives[name], now: now, skipsPause: restarted.contains(name))
            return (next.task, max(next.at, held[name] ?? 0))
        }

        /// Only what is stored survives.
        mutating func restart() {
            ledger = OrderLedger(text: ledger.text)
            (records, lives) = (records.mapValues { CertificateRecord($0.json) }, lives.mapValues { CertificateLife($0.json) })
            (held, restarted) = ([:], Set(records.keys))
        }

        mutating func act(_ name: String, _ now: Int64, isReachable: Bool) {
            var record = records[name] ?? CertificateRecord()
            defer { records[name] = record }
            if next(name, now).task == .check, let life = lives[name] {
                let middle = life.notBefore + length * 6 / 10
                let window = hasWindows && isReachable ? middle - length / 50..<middle + length / 50 : nil
                return record.checked(window: window, retryAfter: isReachable ? day : hour, now: now, random: UInt64(now))
            }
            var entry = OrderLedger.Entry(time: now, name: name, owner: OrderLedger.operatorName, isRenewal: lives[name] != nil)
            held[name] = ledger.hindrance(to: entry)?.until
            guard held[name] == nil else { return }
            restarted.remove(name)
            guard isReachable else {
                #expect(record.failed(OrderFailure(text: "down", fault: .unreachable), now: now) == nil)
                return
            }
            orders.append((now, name, !entry.isRenewal, !name.hasPrefix("broken")))
            checkLimits(name, now)
            if name.hasPrefix("broken") {
                record.order = "url"
                entry.outcome = record.failed(OrderFailure(text: "no record", fault: .validation, endsOrder: true), now: now) ?? .abandoned
            } else {
                let life = CertificateLife(notBefore: now - hour, notAfter: now - hour + length, id: "id")
                lives[name] = life
                record.issued(life, isRenewal: entry.isRenewal, now: now)
            }
            ledger.entries["\(orders.count)"] = entry
            ledger.prune(now: now)
        }

        func checkLimits(_ name: String, _ now: Int64) {
            let week = orders.suffix(600).filter { now - $0.time < 7 * day }
            #expect(week.count { $0.isNew && $0.isValid } <= 50)
            #expect(week.count { $0.name == name && $0.isValid } <= 5)
            #expect(week.count { $0.name == name && !$0.isValid && now - $0.time < hour } <= 5)
            #expect(week.count { now - $0.time < 3 * hour } <= 300)
        }
    }

    @Test(arguments: [(160 * hour, true, 3), (160 * hour, false, 3), (45 * day, true, 4), (90 * day, false, 52)])
    func aYearWithRestartsAndDaysWithoutTheCA(length: Int64, hasWindows: Bool, count: Int) {
        var world = World(length: length, hasWindows: hasWindows)
        let names = (0..<count).map { "n\($0).example.com" } + ["broken.example.com"]
        // A crash loop in the first hour, then a restart every nine days.
        var restarts = (1...20).map { Self.start + $0 * 60 } + (1...41).map { Self.start + $0 * 9 * Self.day }
        var due = names.map { _ in Self.start }
        var now = Self.start
        while now < Self.start + 365 * Self.day {
            if now >= restarts[0] {
                restarts.removeFirst()
                world.restart()
                due = names.map { world.next($0, now).at }
            }
            for index in names.indices where due[index] <= now {
                // The CA is down on every 30th day, which hits each phase of the renewals.
                #expect(world.lives[names[index]]?.notAfter ?? .max > now + 12 * Self.hour)
                world.act(names[index], now, isReachable: (now - Self.start) / Self.day % 30 != 29)
                due[index] = world.next(names[index], now).at
            }
            now = max(now + 1, min(due.min() ?? .max, restarts[0]))
        }
        #expect(world.lives.count == count && world.lives.values.allSatisfy { $0.notAfter > now })
        #expect(world.orders.count { $0.name == names[0] } <= Int(2 * 365 * Self.day / length))
    }

    @Test func theCAsWindowCountsButCannotDelayTooLong() {
        let life = CertificateLife(notBefore: 0, notAfter: 900, id: "id")
        var record = CertificateRecord()
        #expect(record.renewalTime(life) == 600)
        for (window, expected) in [(Int64(100)..<200, Int64(107)), (90..<300, 107), (2_000..<3_000, 750)] {
            record.checked(window: window, retryAfter: 0, now: 1, random: 7)
            #expect(record.renewalTime(life) == expected)
        }
    }

    @Test func anotherCAOrAWrongClockEndsTheWait() {
        let life = CertificateLife(notBefore: Self.start, notAfter: Self.start + 90 * Self.day, directory: "staging")
        var record = CertificateRecord()
        record.follow(life, directory: "production")
        #expect(record.next(life, now: Self.start) == (.order, 0))
        _ = record.failed(OrderFailure(text: "clock"), now: Self.start + 999 * Self.day)
        #expect(record.next(life, now: Self.start) == (.order, 0))
    }

    @Test func anOrderThatKeepsFailingIsDroppedButOutlastsAnOutage() {
        var record = CertificateRecord(order: "url")
        for _ in 0..<20 { _ = record.failed(OrderFailure(text: "down", fault: .unreachable), now: Self.start) }
        #expect(record.order == "url" && record.rejections == 0)
        let outcomes = (0..<5).map { _ in record.failed(OrderFailure(text: "500", fault: .unreachable, hasReachedCA: true), now: Self.start)
        }
        #expect(outcomes == [.issued, .issued, .issued, .issued, .abandoned] && record.order.isEmpty)
    }

    @Test func eachTokenLeavesAsMuchAsItTakes() {
        var ledger = OrderLedger()
        let taken = ["a", "b", "c", OrderLedger.operatorName].map { owner in
            (0..<60).count { number in
                let entry = OrderLedger.Entry(time: Self.start, name: "\(owner)\(number).piko.example.co.uk", owner: owner)
                guard ledger.hindrance(to: entry) == nil else { return false }
                ledger.entries[entry.name] = entry
                return true
            }
        }
        #expect(taken == [25, 13, 6, 6])
        #expect(ledger.hindrance(to: .init(time: Self.start, name: "other.co.uk", owner: "a")) == nil)
        #expect(ledger.hindrance(to: .init(time: Self.start, name: "a0.piko.example.co.uk", owner: "a", isRenewal: true)) == nil)
    }

    @Test func ordersAndDuplicatesAreLimited() {
        var ledger = OrderLedger()
        for number in 0..<300 { ledger.entries["\(number)"] = .init(time: Self.start, name: "d\(number / 5).test", owner: "-") }
        let later = OrderLedger.Entry(time: Self.start + Self.day, name: "d0.test", owner: "-", isRenewal: true)
        #expect(ledger.hindrance(to: .init(time: Self.start, name: "new.test", owner: "-"))?.text.contains("300 orders") == true)
        #expect(ledger.hindrance(to: later)?.text.contains("5 certificates for this name") == true)
        #expect(ledger.hindrance(to: later, isVeryShort: true) == nil)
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
        let endpoints = ["App", "acme/app", "other/app", "a.b", "a_b", "*", "-a", "../a"]
        #expect(endpoints.compactMap(names.name) == ["app.piko.test", "app.acme.test"])
        config.rules.host = "Login.test:8443"
        #expect(CertificateNames(config, covered: []).configured["login.test"] != nil)
        config.acme.dnsHook = "/hook"
        #expect(CertificateNames(config, covered: []).zones == ["acme.test", "piko.test", "wild.test"])
    }
}
