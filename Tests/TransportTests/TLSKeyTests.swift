// Both ends of a TLS connection renew their sending keys while data flows both ways.

import PikoCrypto
import PikoReactor
import PikoTransport
import Testing

@Suite(.enabled(if: Programs.openssl != nil, "needs the openssl command")) struct TLSKeyTests {
    @Test(arguments: [nil, 1_000] as [Int?]) func noByteIsLost(piece: Int?) throws {
        let certificates = try Certificates.shared.get()
        let bench = try TLSBench(server: certificates.server("server"), client: certificates.client(), piece: piece)
        bench.engine.keyBytesMax = 30_000
        let bytes = patternBytes(200_000)
        try #require(bench.secure())
        for channel in [bench.client, bench.server] {
            channel.write(bytes.span)
            channel.finish()
        }
        #expect(bench.turn { bench.clientUser.hasEnded && bench.serverUser.hasEnded })
        #expect(bench.clientUser.bytes == bytes && bench.serverUser.bytes == bytes)
        // Thirteen records each, and a new key after every second one.
        #expect(bench.engine.counters.keysRenewed == 12)
        #expect(!bench.client.needsNewKeys && !bench.server.needsNewKeys)
    }
}
