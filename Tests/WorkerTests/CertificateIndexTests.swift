// Which certificate files serve a host.

import PikoCrypto
import Testing

@testable import PikoWorker

@Suite struct CertificateIndexTests {
    private static let now: Int64 = 100

    private func summary(_ names: String..., commonName: String = "", from start: Int64 = 0, until end: Int64 = 200) -> CertificateSummary {
        CertificateSummary(hostNames: names, commonName: commonName, validity: CertificateValidity(notBefore: start, notAfter: end))
    }

    @Test func anExactNameComesBeforeAWildcardOfOneLabel() {
        let index = CertificateIndex([summary("*.a.test"), summary("x.a.test"), summary("b.test", "x.a.test")])
        let hosts = ["x.a.test", "y.a.test", "b.test", "a.test", "y.x.a.test", ".a.test", ""]
        #expect(hosts.map { index.choice(for: $0, at: Self.now) } == [[1, 2], [0], [2], [], [], [], []])
    }

    @Test func anInvalidCertificateIsTheLastResort() {
        let invalid = [summary("x.a.test", until: 100), summary("x.a.test", from: 101), summary("*.a.test", until: 50)]
        #expect(CertificateIndex(invalid).choice(for: "x.a.test", at: Self.now) == [0, 1])
        #expect(CertificateIndex(invalid).choice(for: "y.a.test", at: Self.now) == [2])
        #expect(CertificateIndex(invalid + [summary("*.a.test")]).choice(for: "x.a.test", at: Self.now) == [3])
        #expect(CertificateIndex(invalid + [summary("x.a.test")]).choice(for: "x.a.test", at: Self.now) == [3])
    }

    @Test func aCommonNameServesOnlyWithoutOtherNamesAndReplacesNoAutomaticCertificate() {
        let index = CertificateIndex([summary(commonName: "old.test"), summary("new.test", commonName: "ignored.test")])
        #expect(["old.test", "ignored.test"].map { index.choice(for: $0, at: Self.now) } == [[0], []])
        #expect(["old.test", "new.test"].map(index.latestEnd) == [nil, 200])
    }

    @Test func aLaterIndexHasItsOwnNamesAndDates() {
        let first = CertificateIndex([summary("a.test"), summary("b.test")])
        #expect(CertificateIndex([summary("a.test", until: 300), summary("b.test")], after: first).latestEnd(of: "a.test") == 300)
        #expect(CertificateIndex([summary("b.test"), summary("a.test")], after: first).choice(for: "a.test", at: Self.now) == [1])
        #expect(CertificateIndex([summary("a.test")], after: first).choice(for: "b.test", at: Self.now) == [])
    }

    @Test func aSummarySurvivesAsText() {
        for one in [summary(), summary("a.test", "*.b.test", from: -1), summary(commonName: "c.test")] {
            #expect(CertificateSummary(text: one.text) == one)
        }
        for text in ["", "1 2", "x 2 a", "1 99999999999999999999 a"] { #expect(CertificateSummary(text: text) == nil) }
    }
}
