// A worker parses a certificate only when it needs it, keeps a bounded number parsed, and keeps them from bundle to bundle.

import PikoBase
import PikoControl
import PikoCrypto
import PikoMemory
import Testing

@testable import PikoWorker

@Suite struct LazyCertificateTests {
    private typealias Entry = (kind: CredentialKind, bytes: [UInt8])

    private func pair() throws -> (certificate: [UInt8], key: [UInt8]) {
        let key = try #require(ACMECrypto.newKey())
        return (try #require(ACMECrypto.selfSignedCertificate(for: "a.test", key: key)), key)
    }

    private func certificate() throws -> LazyCertificate {
        let (certificate, key) = try pair()
        var text = key + certificate
        return LazyCertificate(keyAndChain: SecretBytes(taking: &text))
    }

    private func read(_ entries: [Entry], after former: IncomingBundle? = nil) throws -> IncomingBundle {
        var buffer = ByteBuffer()
        for (kind, bytes) in entries { CredentialBundle.append(kind, port: .proxy, bytes.span, to: &buffer) }
        return try IncomingBundle(buffer.span, known: former?.files ?? [:])
    }

    /// It would fail if anybody parsed it.
    private func unparsable(_ number: UInt64) -> [Entry] {
        [(.certificate, []), (.summary, bytes(of: [number]) + Array("0 9  n\(number).test".utf8)), (.key, [])]
    }

    private func known(_ numbers: UInt64...) -> [Entry] { [(.knownPairs, bytes(of: numbers))] }

    private func bytes(of numbers: [UInt64]) -> [UInt8] {
        var bytes: [UInt8] = []
        for number in numbers { CredentialBundle.append(pairNumber: number, to: &bytes) }
        return bytes
    }

    private func names(in bundle: IncomingBundle) -> [String]? {
        bundle.ports[CredentialOwner(kind: .proxy)]?.files.flatMap(\.summary.hostNames)
    }

    @Test func aBundleNamesThePairsOfTheLastOne() throws {
        let first = try read(unparsable(1) + unparsable(2) + known(1, 2))
        #expect(names(in: first) == ["n1.test", "n2.test", "n1.test", "n2.test"])
        let second = try read(known(2) + unparsable(3), after: first)
        #expect(names(in: second) == ["n2.test", "n3.test"])
        #expect(second.files[2]?.certificate === first.files[2]?.certificate)
        #expect(throws: ControlError.invalidValue) { try read(known(1), after: second) }
    }

    @Test(arguments: [CredentialKind.summary, .knownPairs], [1, 7, 9])
    func aCutNumberIsRefused(kind: CredentialKind, length: Int) {
        #expect(throws: ControlError.self) { try read([(kind, [UInt8](repeating: 0x31, count: length))]) }
    }

    @Test func aPairWithoutASummaryIsParsedForItsNames() throws {
        let (certificate, key) = try pair()
        let bundle = try read(unparsable(1) + [(.certificate, certificate), (.key, key)])
        #expect(names(in: bundle)?.sorted() == ["*.a.test", "a.test", "n1.test"])
    }

    @Test func theTableEvictsWhatIsNotUsedAgain() throws {
        let table = ParsedCertificates(countMax: 2)
        let busy = try certificate()
        let kept = try #require(table[busy])
        var former: LazyCertificate?
        weak var formerParsed: ParsedCertificate?
        for _ in 0..<5 {
            #expect(table[busy] === kept)
            let next = try certificate()
            let parsed = try #require(table[next])
            #expect(formerParsed == nil)
            withExtendedLifetime(former) {}
            former = next
            formerParsed = parsed
        }
    }

    @Test func theTableKeepsNoReplacedKey() throws {
        let table = ParsedCertificates()
        weak var parsed: ParsedCertificate?
        do {
            let replaced = try certificate()
            parsed = table[replaced]
            withExtendedLifetime(replaced) { #expect(parsed != nil) }
        }
        #expect(parsed == nil)
    }
}
