// Setup waits for DNS and the first certificate, or says what is missing.

import PikoTelemetry
import PikoJSON
import Testing

@testable import PikoCLI

@Suite struct DomainReadinessTests {
    @Test(arguments: [2, 99]) func aLateRecordRepeatsTheOrder(recordAppears: Int) {
        var (second, state, shown) = (0, "failed", [String]())
        let missing = DomainReadiness.wait(
            records: { [.init("DNS", second < recordAppears ? .warn : .ok, "no address", hint: "add one")] },
            certificate: { retries in
                state = retries ? "ordering" : state == "ordering" ? "valid" : state
                let row = JSONValue(fields: ["name": .string("a.test"), "state": .string(state), "last_error": .string("NXDOMAIN")])
                return DomainReadiness.lack(of: "a.test", in: JSONValue(fields: ["certificates": .array([row])]))
            },
            pause: { news in
                shown += news
                second += 1
                return second < 10
            })
        #expect(shown == ["no address; add one", "a.test has no certificate: NXDOMAIN"])
        #expect(missing == (recordAppears < 10 ? [] : shown))
    }

    @Test(arguments: [
        (["a.test": "valid"], "a.test has its DNS records"),
        (["a.test": "valid", "*.a.test": "valid", "*.b.a.test": "failed"], "a.test has its DNS records"),
        (["a.test": "valid", "*.a.test": "failed"], "The server works, but its wildcard"),
        (["a.test": "valid", "*.a.test": "ordering"], "The server works, but its wildcard"),
        (["a.test": "failed", "*.a.test": "failed"], "Users can't reach"),
    ])
    func theSummaryCoversTheWildcard(states: [String: String], start: String) {
        let rows = states.map { JSONValue(fields: ["name": .string($0.key), "state": .string($0.value)]) }
        let missing = [DomainReadiness.lack(of: "a.test", in: JSONValue(fields: ["certificates": .array(rows)]))].compactMap(\.self)
        #expect(SetupCommand.summary(of: "a.test", missing: missing).hasPrefix(start))
        #expect(SetupCommand.summary(of: "a.test", missing: ["*.a.test has no address"] + missing).hasPrefix("Users can't reach"))
    }
}
