// The pure parts of the ACME helpers: the name server, times, and the advice for failures.

import Foundation
import PikoConfig
import PikoJSON
import PikoTelemetry
import PikoText
import Testing

@testable import PikoCLI
@testable import PikoHelperJobs
@testable import PikoHelpers

@Suite struct ACMETests {
    private func query(_ labels: [String], type: UInt8, extended: Bool = false) -> [UInt8] {
        let name: [UInt8] = labels.flatMap { [UInt8($0.utf8.count)] + $0.utf8 }
        let option: [UInt8] = extended ? [0, 0, 41, 16, 0, 0, 0, 0, 0, 0, 0] : []
        return [[0, 7, 1, 0, 0, 1, 0, 0, 0, 0, 0, extended ? 1 : 0], name, [0, 0, type, 0, 1], option].flatMap { $0 }
    }

    @Test func theNameServerAnswersOnlyForItsZones() throws {
        let zones = ChallengeZones(["a.test": ["one", "two"], "empty.test": []], server: "ns.test")
        // The response code, and the numbers of answers and authority records.
        let cases: [(labels: [String], type: UInt8, expected: [UInt8])] = [
            (["_ACME-challenge", "a", "TesT"], 16, [0, 2, 0]), (["_acme-challenge", "empty", "test"], 16, [0, 0, 1]),
            (["_acme-challenge", "a", "test"], 6, [0, 1, 0]), (["_acme-challenge", "a", "test"], 2, [0, 1, 0]),
            (["_acme-challenge", "a", "test"], 255, [0, 0, 1]), (["x", "_acme-challenge", "a", "test"], 16, [0, 0, 1]),
            (["_acme-challenge", "a", "test"], 252, [5, 0, 0]), (["a", "test"], 16, [5, 0, 0]), ([], 2, [5, 0, 0]),
            (["_acme-challenge.a", "test"], 16, [5, 0, 0]), ([String(repeating: "a", count: 64)], 1, [1, 0, 0]),
        ]
        for (labels, type, expected) in cases {
            let question = query(labels, type: type)
            let response = try #require(zones.response(to: question, isDatagram: true))
            #expect([response[3], response[7], response[9]] == expected, "\(labels) \(type)")
            #expect(expected[0] == 1 || response[12...].starts(with: question[12...]))
        }
    }

    @Test func longAnswersNeedEDNSOrTCP() throws {
        let zones = ChallengeZones(["a.test": Array(repeating: DNSQueryFuzz.value, count: 12)], server: "")
        for (extended, isDatagram, count) in [(false, true, 0), (true, true, 12), (false, false, 12)] {
            let question = query(["_acme-challenge", "a", "test"], type: 16, extended: extended)
            let response = try #require(zones.response(to: question, isDatagram: isDatagram))
            #expect(Int(response[7]) == count && (response[2] & 2 != 0) == (count == 0) && (response[11] == 1) == extended)
        }
    }

    @Test func corpusAndItsPrefixes() throws {
        let tests = URL(fileURLWithPath: #filePath).deletingLastPathComponent().deletingLastPathComponent()
        let files = try FileManager.default.contentsOfDirectory(
            at: tests.appending(path: "Corpus/dns_query"), includingPropertiesForKeys: nil)
        #expect(files.count >= 7)
        for file in files {
            let bytes = try [UInt8](Data(contentsOf: file))
            for length in 0...bytes.count { #expect(DNSQueryFuzz.failure(of: Array(bytes[..<length])) == nil, "\(file) \(length)") }
        }
    }

    @Test func failuresComeWithAdvice() {
        let cases: [(type: String, status: Int, challenge: ChallengeKind?, fault: OrderFault, advice: String)] = [
            ("dns", 0, .http, .validation, "add an A or AAAA record for a.test"), ("connection", 0, .tls, .validation, "open port 443"),
            ("unauthorized", 0, .http, .validation, "port 80 leads to Piko"),
            ("dns", 0, .dns, .validation, "NS record for _acme-challenge"),
            ("caa", 0, .http, .validation, "CAA record"), ("rateLimited", 429, nil, .rateLimit, "rate limit"),
            ("serverInternal", 503, nil, .unreachable, "detail"), ("invalidContact", 400, nil, .other, "acme.email"),
        ]
        for (type, status, challenge, fault, advice) in cases {
            let document = JSONValue(fields: ["type": .string("urn:ietf:params:acme:error:\(type)"), "detail": .string("detail")])
            let problem = ACMEProblem(document, status: status, about: challenge.map { .challenge($0) } ?? .order, Self.job)
            #expect(problem.failure.fault == fault && problem.failure.text.contains(advice), "\(problem)")
        }
    }

    private static let job = CertificateJob(.order, name: "a.test", directory: "https://ca.test")

    @Test func stepsAreRepeatedWithinTheirBudget() {
        let cases: [(status: Int, type: String, retryAfter: Int, retries: Int)] = [
            (500, "", 0, 6), (409, "", 0, 6), (429, "rateLimited", 10, 2), (429, "rateLimited", 3_600, 0), (503, "", 86_400, 2),
            (409, "alreadyReplaced", 0, 0), (400, "malformed", 0, 0),
        ]
        for (status, type, retryAfter, retries) in cases {
            let document = JSONValue(fields: ["type": .string(type)])
            let problem = ACMEProblem(document, status: status, retryAfter: .seconds(retryAfter), about: .order, Self.job)
            var retry = StepRetry(budget: .seconds(20))
            let count = (0..<99).count { _ in retry.pause(after: problem) != nil }
            #expect(count == retries, "\(problem)")
        }
    }

    @Test func messagesKeepTheirReleasedForm() throws {
        let (early, late) = (UnixTime(seconds: 1), UnixTime(seconds: 2))
        let cases: [(String, OrderMessage?)] = [
            (#"{"account":"u"}"#, .account(url: "u")), (#"{"order":"u"}"#, .order(url: "u")), (#"{"acount":"u"}"#, nil),
            (#"{"challenge":"dns-01","answer":"a"}"#, .challenge(.dns, answer: "a")), (#"{"start":0}"#, .window(nil, retryAfter: .zero)),
            (#"{"start":1,"end":2,"retry_after":3}"#, .window(early..<late, retryAfter: .seconds(3))),
            (
                #"{"chain":"c","not_before":1,"not_after":2,"id":"i"}"#,
                .issued(chain: "c", .init(notBefore: early, notAfter: late, id: "i"))
            ),
            (#"{"error":"e","fault":"validation","ends_order":true}"#, .failed(OrderFailure("e", .validation))),
        ]
        for (text, message) in cases {
            let released = try #require(JSONValue(document: Array(text.utf8)))
            #expect(OrderMessage(released) == message)
            if let message { #expect(released.allMembers.allSatisfy { message.json[$0.name] == $0.value }) }
        }
        #expect(CertificateJob(Self.job.json) == Self.job)
        #expect(CertificateJob(.object(Self.job.json.allMembers.dropLast())) == nil)
    }
}
