// When a published key set is fetched again.

import PikoBase
import PikoConfig
import PikoTelemetry
import PikoTestKit
import Testing

@testable import PikoReactor
@testable import PikoServerSettings
@testable import PikoSupervisor

private final class NoSink: LogSink {
    override func write(_ line: Span<UInt8>) -> Bool { true }
}

@Suite struct KeySetsTests {
    @Test func unknownKeysDoNotHastenTheRetryOfAFailedFetch() throws {
        let loop = try Loop(backend: .epoll)
        var starts: [Instant] = []
        let sets = KeySets(loop, log: Logger(settings: LogSettings(), clock: { 0 }, sink: NoSink())) {
            starts.append(loop.now)
            return ("/bin/false", nil)
        }
        let url = "https://issuer.test/keys"
        var config = ServerConfig()
        config.proxy.auth.jwks.endpoint = url
        sets.want(config)
        for _ in 0..<25 {
            sets.keyIsMissing(url)
            #expect(loop.turn { loop.children.isEmpty })
            loop.advanceTime(by: .seconds(1))
            loop.runTurn(until: loop.now)
        }
        #expect(loop.turn { loop.children.isEmpty })
        #expect(starts.count >= 2)
        #expect(zip(starts, starts.dropFirst()).allSatisfy { $1 - $0 >= .seconds(10) })
    }
}
