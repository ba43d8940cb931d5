// What quotas leave of the server's limits for an agent's session.

import PikoBase
import PikoWire
import Testing

@testable import PikoWorker

@Suite struct TunnelQuotaTests {
    private static let cases: [(quotas: [UInt32?], streams: Int)] = [
        ([], 100), ([nil], 100), ([0], 0), ([99], 99), ([101], 100), ([QuotaLimits.most], 100),
        ([5, 50], 5), ([50, 5], 5), ([5, nil], 5), ([5, 500], 5), ([500, 200], 100),
    ]

    @Test(arguments: cases)
    func theSmallestLimitOfStreamsCounts(quotas: [UInt32?], streams: Int) {
        var server = YamuxLimits()
        server.streamsMax = 100
        let narrowed = server.within(quotas.map { Quota(subject: QuotaSubject(hash: 1), limits: QuotaLimits(streams: $0)) })
        #expect(narrowed.streamsMax == streams)
    }
}
