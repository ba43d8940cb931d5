// A worker remembers a good token. Whatever ends that token must also end the memory of it.

import PikoAuthentication
import PikoBase
import PikoConfig
import PikoControl
import PikoCrypto
import Testing

@testable import PikoServerSettings
@testable import PikoWorker

@Suite struct RememberedTokenTests {
    private static let secret = "a secret of the tests, which is long enough"
    private let port: PortAuthentication

    init() {
        var config = AuthConfig()
        config.hmacSecretKey = Self.secret
        port = PortAuthentication(.proxy, config, subjectKey: Array(repeating: 1, count: 32))
        setKeys(Self.secret)
    }

    private func setKeys(_ secrets: String...) {
        port.told(.begin, [])
        for secret in secrets { port.told(.secret, Array(secret.utf8)) }
        port.told(.end, [])
    }

    private func token(until expiry: UInt64?) throws -> [UInt8] {
        var token = NewToken()
        token.expiry = expiry
        return Array(token.signed(with: try SigningKey(secret: Array(Self.secret.utf8))).utf8)
    }

    private func admits(_ token: [UInt8], at now: UInt64) -> Bool { (try? port.permission(token.span, now: now)) != nil }

    @Test(arguments: [0, 1, 60, 3_599, 86_400] as [UInt64])
    func endsAtItsExpiry(secondsLate: UInt64) throws {
        let expiry: UInt64 = 1_800_000_000
        let token = try token(until: expiry)
        #expect(admits(token, at: expiry - 100))
        #expect(admits(token, at: expiry - 1))
        #expect(!admits(token, at: expiry + secondsLate))
        #expect(!admits(token, at: expiry + secondsLate))
    }

    @Test func endsWithItsKey() throws {
        let token = try token(until: nil)
        let other = "another secret, which is long enough too"
        #expect(admits(token, at: 1))
        setKeys(other, Self.secret)
        #expect(admits(token, at: 2))
        setKeys(other)
        #expect(!admits(token, at: 3))
    }

    @Test func vouchesForNoSimilarToken() throws {
        let token = try token(until: nil)
        #expect(admits(token, at: 1))
        for index in token.indices.dropLast() {
            var changed = token
            changed[index] = changed[index] == UInt8(ascii: "A") ? UInt8(ascii: "B") : UInt8(ascii: "A")
            #expect(!admits(changed, at: 1))
        }
    }
}
