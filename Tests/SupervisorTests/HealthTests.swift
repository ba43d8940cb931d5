// The verdict on an endpoint, for each kind of report.

import PikoDocuments
import PikoHelperJobs
import PikoJSON
import PikoTelemetry
import Testing

@Suite struct HealthTests {
    private static let lately = #""offline_since":"1970-01-01T00:59:00Z""#
    private static let longAgo = #""offline_since":"1970-01-01T00:00:01Z""#

    /// The endpoint, the members of its entry and of its failure, and the verdict. Another node serves "checkout".
    private static let rows: [(name: String, entry: String, failure: String, verdict: String)] = [
        ("a", #""agents":1"#, "", "serving"),
        ("a", #""agents":1,"state":"failing""#, #""cause":"service_error","count":2"#, "failing warning"),
        ("a", #""agents":1,"state":"failing""#, #""cause":"service_error","count":3"#, "failing critical"),
        ("a", #""agents":1"#, #""cause":"token_expired""#, "rejecting warning"),
        ("a", #""agents":1"#, #""cause":"login_required""#, "rejecting"),
        ("a", lately, "", "offline warning"),
        ("a", longAgo, "", "offline"),
        ("a", longAgo, #""cause":"no_agent","count":1"#, "offline critical"),
        ("a", lately + #","user":"a""#, "", "offline"),
        ("a", lately + #","user":"a""#, #""cause":"no_agent","count":9"#, "offline warning"),
        ("a", lately + #","user":"a","lost_node":"b""#, "", "offline critical"),
        ("www", "", #""cause":"no_agent","count":9"#, "unknown"),
        ("www", "", #""cause":"token_missing","port":"upstream""#, "unknown"),
        ("www", "", #""cause":"token_expired","port":"upstream""#, "unknown warning"),
        ("a", #""agents":1"#, #""cause":"address_denied""#, "rejecting"),
        ("a", #""agents":1"#, #""cause":"token_signature""#, "rejecting"),
        ("a", longAgo, #""cause":"token_signature","port":"upstream""#, "offline warning"),
        ("a", lately + #","locked_out":true"#, #""cause":"no_agent","count":9"#, "offline"),
        ("chekout", "", #""cause":"no_agent""#, "unknown warning"),
        ("checkout", "", #""cause":"request_limit""#, "rejecting warning"),
    ]

    @Test(arguments: rows.indices) func judges(index: Int) throws {
        let row = Self.rows[index]
        func objects(_ members: String) -> [JSONValue] {
            JSONValue(document: Array(#"{"endpoint":"\#(row.name)","ongoing":true,\#(members)}"#.utf8)).map { [$0] } ?? []
        }
        var reports = NodeReports()
        if !row.entry.isEmpty { reports.endpoints = objects(row.entry).map { EndpointEntry($0) } }
        if !row.failure.isEmpty { reports.failures = objects(row.failure).map { FailureEntry($0) } }
        let health = ClusterHealth([reports], agents: ["checkout": 1])
        let verdict = try #require(health.endpoints.first).verdict(at: UnixTime(seconds: 3_600))
        let words = [verdict.state.rawValue, verdict.severity?.rawValue].compactMap { $0 }
        #expect(words.joined(separator: " ") == row.verdict)
    }

    private func verdict(agents: UInt64, _ reports: String...) throws -> Verdict {
        let parsed = try reports.map { NodeReports(try #require(JSONValue(document: Array($0.utf8)))) }
        return try #require(ClusterHealth(parsed, agents: ["a": agents]).endpoints.first).verdict(at: UnixTime(seconds: 3_600))
    }

    @Test(arguments: [(UInt64(1), "proxy", "client_left"), (0, "upstream", "token_missing")])
    func aLaterVisitorDoesNotHideTheCause(agents: UInt64, port: String, later: String) throws {
        let cause = #"{"failures":[{"endpoint":"a","ongoing":true,"last":"1","cause":"token_expired","port":"\#(port)"}]}"#
        let noise = #"{"failures":[{"endpoint":"a","ongoing":true,"last":"2","cause":"\#(later)"}]}"#
        #expect(try verdict(agents: agents, cause, noise).cause == "token_expired")
    }

    @Test(arguments: [("3", "token_signature"), ("1", "no_agent")])
    func anOfflineEndpointKeepsItsLastRefusal(time: String, cause: String) throws {
        let offline = #"{"endpoints":[{"endpoint":"a","offline_since":"2"}]}"#
        let refusal = #"{"failures":[{"endpoint":"a","last":"\#(time)","cause":"token_signature","port":"upstream"}]}"#
        #expect(try verdict(agents: 0, offline, refusal).cause == cause)
    }

    @Test(arguments: [(3, 500, "warning"), (5, 500, "critical"), (2, 2, "warning")])
    func theLastMinuteOfAllNodesCounts(errors: Int, requests: Int, severity: String) throws {
        let bad = #"{"endpoints":[{"endpoint":"a","state":"failing","recent_requests":\#(errors),"recent_errors":\#(errors)}]}"#
        let good = #"{"endpoints":[{"endpoint":"a","recent_requests":\#(requests - errors)}]}"#
        let hours = #"{"failures":[{"endpoint":"a","ongoing":true,"cause":"service_error","count":900}]}"#
        #expect(try verdict(agents: 1, bad, good, hours).severity?.rawValue == severity)
    }

    @Test(arguments: [(UInt64(2), true, "failing"), (3, true, "impaired"), (2, false, "impaired")])
    func aServiceIsDownIfAllAgentsSaySo(agents: UInt64, isReported: Bool, state: String) throws {
        let tunnel = #"{"tunnels":[{"endpoint":"a","service":"unreachable","reports_down":\#(isReported)}]}"#
        #expect(try verdict(agents: agents, tunnel, tunnel).state.rawValue == state)
    }

    @Test(arguments: [(#","failing_since":"2""#, "2"), ("", "3")])
    func failuresStartWithTheirEventOrWithTheFirstOfTheirOwn(event: String, since: String) throws {
        let entry = #"{"endpoints":[{"endpoint":"a","state":"failing"\#(event)}]}"#
        let own = #"{"failures":[{"endpoint":"a","ongoing":true,"since":"3","cause":"service_unreachable"}]}"#
        let noise = #"{"failures":[{"endpoint":"a","ongoing":true,"since":"1","cause":"client_left"}]}"#
        #expect(try verdict(agents: 1, entry, own, noise).since == since)
    }

    @Test func aWrongSettingIsNoStall() throws {
        let report = #"{"problems":[{"endpoint":"a","problem":"\#(Problem.Kind.configuration.rawValue)","text":"why"}]}"#
        let found = try verdict(agents: 1, report)
        #expect(found.state == .impaired)
        #expect(found.text == "why")
    }
}
