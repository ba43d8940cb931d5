// Which redirects a download follows, and that its dialer keeps out of private networks.

import PikoBase
import PikoConfig
import PikoReactor
import Testing

@testable import PikoTunnels

@Suite struct DownloadTrailTests {
    private let outside = IPAddress(text: "11.0.0.1")
    private let inside = IPAddress(text: "10.0.0.1")

    private func trail(_ url: String = "https://a.test/x/y?q") throws -> DownloadTrail { DownloadTrail(try #require(FetchURL(url))) }

    @Test(arguments: [
        ("https://b.test/z?s=1#f", "https://b.test/z?s=1"), ("//b.test:8443/z", "https://b.test:8443/z"), ("/z", "https://a.test/z"),
        ("z?t=a:b", "https://a.test/x/z?t=a:b"), ("?r", "https://a.test/x/y?r"),
    ])
    func aLocationMayBeRelative(location: String, target: String) throws {
        var trail = try trail()
        try trail.follow(location, from: outside)
        #expect(trail.url == FetchURL(target) && trail.isPublicOnly)
    }

    @Test(arguments: [
        nil, "", "http://b.test/", "ftp://b.test/", "https://u:p@b.test/", "/a b", "https://10.0.0.1/", "https://localhost/",
        "https://[::1]/",
    ])
    func aPublicHostCanNotSendADeviceThere(location: String?) throws {
        for sender in [outside, nil] {
            var trail = try trail()
            #expect(throws: DownloadTrail.Refusal.self) { try trail.follow(location, from: sender) }
        }
    }

    @Test func aPrivateHostMayStayInsideUntilAPublicOneHasAnswered() throws {
        var trail = try trail()
        try trail.follow("https://10.0.0.2/", from: inside)
        #expect(!trail.isPublicOnly)
        try trail.follow("https://b.test/", from: inside)
        try trail.follow("https://c.test/", from: outside)
        #expect(trail.isPublicOnly)
        #expect(throws: DownloadTrail.Refusal.self) { try trail.follow("https://d.test/", from: outside) }
    }

    @Test func aNameWithOnlyPrivateAddressesIsNotDialled() throws {
        var client = try BlockingClient(within: .seconds(5), bytesMax: 1)
        client.isPublicOnly = true
        let failure = #expect(throws: RequestFailure.self) { try client.connect(to: ServerURL(host: "localhost", port: 1), tls: nil) }
        #expect(failure?.description == DownloadTrail.leadsInside)
    }
}
