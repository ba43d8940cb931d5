// The last failures: an outage is one entry, and strangers who name random endpoints push nothing out.

import PikoBase
import PikoControl
import PikoJSON
import PikoTelemetry
import Testing

@testable import PikoWorker

@Suite struct FailureLogTests {
    private static let second: UInt64 = 1_000_000_000
    private let start: UInt64 = 1_800_000_000 * second

    private func texts(_ log: FailureLog, _ name: String) -> [String] { log.report(at: 0).map { $0[name]?.string ?? "" } }

    @Test func anOutageIsOneEntry() {
        var log = FailureLog()
        var examples = 0
        for number in 0..<3_000 {
            _ = log.note(.noAgent, .proxy, endpoint: "acme/shop", isKnown: true, at: start + UInt64(number) * Self.second / 1_000) {
                examples += 1
                return FailureExample(status: 502, method: "GET", path: "/\(number)", address: "10.0.0.1")
            }
        }
        #expect(log.report(at: 0).count == 1 && examples == 3)
        let entry = log.report(at: 0)[0]
        #expect(entry["endpoint"]?.string == "shop" && entry["tenant"]?.string == "acme" && entry["cause"]?.string == "no_agent")
        #expect(entry["count"]?.integer == 3_000 && entry["path"]?.string == "/2000" && entry["client_addr"]?.string == "10.0.0.1")
        #expect(entry["since"]?.string == Timestamp.text(unixNanoseconds: start))
    }

    @Test func aNewOutageBeginsANewCount() {
        var log = FailureLog()
        for at in [0, 30, 89, 150] as [UInt64] {
            _ = log.note(.serviceTimeout, .proxy, endpoint: "a", isKnown: true, at: start + at * Self.second) { FailureExample() }
        }
        #expect(log.report(at: 0)[0]["count"]?.integer == 1)
        #expect(log.report(at: 0)[0]["since"]?.string == Timestamp.text(unixNanoseconds: start + 150 * Self.second))
    }

    @Test func strangersPushNothingOut() {
        var log = FailureLog()
        for number in 0..<60 { _ = log.note(.noAgent, .proxy, endpoint: "known-\(number)", isKnown: true, at: start) { FailureExample() } }
        for number in 0..<10_000 {
            _ = log.note(.noAgent, .proxy, endpoint: "random-\(number)", isKnown: false, at: start + UInt64(number) + 1) {
                FailureExample()
            }
        }
        #expect(texts(log, "endpoint").count { $0.hasPrefix("known-") } == 60)
        #expect(texts(log, "endpoint").count { $0.hasPrefix("random-") } == FailureLog.unknownMax)
        #expect(log.report(at: 0)[0]["endpoint"]?.string == "random-9999")
        for number in 0..<200 {
            _ = log.note(.serviceError, .proxy, endpoint: "more-\(number)", isKnown: true, at: start + 20_000 + UInt64(number)) {
                FailureExample()
            }
        }
        #expect(log.report(at: 0).count == FailureLog.entriesMax)
    }

    @Test func aLineIsDueEveryTenSeconds() {
        var log = FailureLog()
        let due = (0..<25).filter { second in
            log.note(.tokenExpired, .upstream, endpoint: "a", isKnown: true, at: start + UInt64(second) * Self.second) {
                FailureExample(address: "10.0.0.7:1")
            }
        }
        #expect(due == [0, 10, 20])
        #expect(log.report(at: 0)[0]["agent_addr"]?.string == "10.0.0.7:1" && log.report(at: 0)[0]["port"]?.string == "upstream")
    }
}
