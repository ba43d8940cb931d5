// How often an agent asks about a missing certificate, and what it shows meanwhile.

import PikoConfig
import Testing

@testable import PikoAgent
@testable import PikoTunnels

@Suite struct CertificateWatchTests {
    private static let pauses: [(Int64, Int64, Int64)] = [(0, 0, 1), (1, 15, 1), (4, 47, 4), (4, 48, 8), (4, .max, 256), (900, 500, 900)]

    @Test(arguments: pauses) func callsSlowDownWhileNothingChanges(asked: Int64, repeats: Int64, pause: Int64) {
        #expect(CertificateWatch.pause(asked: asked, repeats: repeats) == pause)
    }

    @Test func anAddressWorksOnlyWithItsCertificate() {
        let watch = ListenerWatch(ListenerConfig(endpointID: "e", address: ServiceAddress(host: "localhost", port: 1)))
        watch.note(.certificates(missing: .hosts(["e.a.test": ""])))
        watch.note(.connected(server: "a.test", isDirect: false, publicURL: "https://e.a.test"))
        #expect(watch.workingURL == nil)
        watch.note(.certificates(missing: .hosts([:])))
        #expect(watch.workingURL == "https://e.a.test")
    }
}
