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
}
