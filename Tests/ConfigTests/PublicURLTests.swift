// `public_url` accepts only URLs that are safe to send to agents.

import Testing

@testable import PikoConfig
@testable import PikoServerSettings

@Suite struct PublicURLTests {
    @Test(arguments: ["", "https://*.piko.example.com", "http://*.localhost:8000", "https://example.com/*", "https://example.com"])
    func accepts(_ text: String) { #expect(Rule.publicURL(text) == nil) }

    @Test(arguments: [
        "*.example.com", "ftp://*.example.com", "https://*.*.example.com", "https://a:*", "https://a/\r\nb: c", "https://u@a",
        "https://a/" + String(repeating: "x", count: 512),
    ])
    func refuses(_ text: String) { #expect(Rule.publicURL(text) != nil) }
}
