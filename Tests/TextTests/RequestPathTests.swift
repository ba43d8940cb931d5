// Paths that services read in different ways.

import PikoText
import Testing

@Suite struct RequestPathTests {
    /// Segments are separated by spaces, and their parts by "|".
    @Test(arguments: [
        ("/", ""), ("/a/b/", "a b"), ("/a//b", "a empty b"), (#"/a%2fb\%63"#, "a|b|c"), ("/.;x/%2e./...", "dot dotDot ..."),
        ("/a%23b/c%00d/;e", "a c empty"), ("/a%2F", "a|empty"), ("/100%", "100%"),
    ])
    func parts(_ text: String, _ expected: String) {
        let path = Array(text.utf8)
        var (reader, found) = (PathReader(), [String]())
        while reader.advance(in: path.span) {
            let names = reader.parts.map { $0.kind == .name ? String(decoding: reader.bytes[$0.name], as: UTF8.self) : "\($0.kind)" }
            found.append(names.joined(separator: "|"))
        }
        let isPlain = RequestPath.isPlain(path.span)
        #expect(found.joined(separator: " ") == expected)
        #expect(isPlain == ["/", "/a/b/"].contains(text))
    }

    @Test func fileNames() {
        #expect(RequestPath.segments(of: Array(#"//a%20b/c;d\%23/.e/"#.utf8)) == ["a b", "c;d\\#", ".e"])
        for path in ["", "a", "/.", "/%2e./a", "/a%2fb", "/a%00", "/a%", "/%ff"] {
            #expect(RequestPath.segments(of: Array(path.utf8)) == nil, "\(path)")
        }
    }

    @Test(arguments: [
        "", "a/b/", "my%20logo.png", "caf%C3%A9.png", "é", "ada%40example.com", "[...slug].js", "%5B...slug%5D.js", "a..b", "100%25.png",
        "a.css;jsessionid=1", "@scope%2Fname", "c%23.html", "./a", ".hidden", "J.%20R.%20R.txt",
    ])
    func staysInItsFolder(_ rest: String) {
        #expect(RequestPath.isWithin(Array("/static/\(rest)".utf8), folder: "/static/".utf8))
        #expect(!RequestPath.isWithin(Array("/st%61tic/\(rest)".utf8), folder: "/static/".utf8))
    }

    @Test func nothingThatMayLeadOutIsWithin() {
        let dots = [".", "%2e", "%252e", "%25%32%65", "%u002e", "%25u002e", "%c0%ae", "%EF%BC%8E", "\u{2024}"]
        let pairs = dots.flatMap { [$0 + $0, "." + $0] } + ["\u{2025}", ".%09.", ".\u{200C}.", "...."]
        let ends = ["", "/a", "%2fa", "\\a", "%5ca", "%252fa", ";x/a", "%3bx/a", "%23", "%3f", "%00x", "%20/a", "+/a", "\u{FF0F}a"]
        let climbs = ["", "a/", "a%2f", "a;"].flatMap { start in pairs.flatMap { pair in ends.map { start + pair + $0 } } }
        let rests = climbs + ["/etc", "%2fetc", ";/etc", "a%0d%0ab"]
        #expect(rests.filter { RequestPath.isWithin(Array("/static/\($0)".utf8), folder: "/static/".utf8) } == [])
    }
}
