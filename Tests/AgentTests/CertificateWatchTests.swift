// How often an agent asks about a missing certificate.

import Testing

@testable import PikoTunnels

@Suite struct CertificateWatchTests {
    private static let pauses: [(Int64, Int64, Int64)] = [(0, 0, 1), (1, 15, 1), (4, 47, 4), (4, 48, 8), (4, .max, 256), (900, 500, 900)]

    @Test(arguments: pauses) func callsSlowDownWhileNothingChanges(asked: Int64, repeats: Int64, pause: Int64) {
        #expect(CertificateWatch.pause(asked: asked, repeats: repeats) == pause)
    }
}
