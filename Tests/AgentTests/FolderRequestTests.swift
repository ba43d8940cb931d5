// Paths, ranges and media types of a shared folder.

import Testing

@testable import PikoAgent

@Suite struct FolderRequestTests {
    @Test func paths() {
        let rows: [(String, [String]?)] = [
            ("/", []), ("//a//b/", ["a", "b"]), ("/a%20b/%C3%a4.txt", ["a b", "ä.txt"]), ("/%252e", ["%2e"]), ("/a\\..\\b", ["a\\..\\b"]),
            ("", nil), ("*", nil), ("/..", nil), ("/./a", nil), ("/a/.b", nil), ("/%2Ea", nil), ("/.%CC%81", nil), ("/a%2fb", nil),
            ("/a%00", nil), ("/%", nil), ("/%4", nil), ("/%+1", nil), ("/%c0%ae", nil),
        ]
        for (path, segments) in rows { #expect(FolderPath(Array(path.utf8))?.segments == segments, "\(path)") }
    }

    @Test func ranges() {
        let rows: [(String, UInt64, ByteRange)] = [
            ("bytes=0-0", 10, .part(0..<1)), ("BYTES=3-", 10, .part(3..<10)), ("bytes=3-99999999999999999999", 10, .part(3..<10)),
            ("bytes=-4", 10, .part(6..<10)), ("bytes=-40", 10, .part(0..<10)), ("bytes=10-", 10, .unsatisfiable),
            ("bytes=-0", 10, .unsatisfiable), ("bytes=0-", 0, .unsatisfiable), ("bytes=-1", 0, .whole), ("bytes=5-4", 10, .whole),
            ("bytes=0-1,3-4", 10, .whole), ("bytes=-", 10, .whole), ("bytes=+1-2", 10, .whole), ("lines=1-2", 10, .whole),
        ]
        for (header, size, range) in rows { #expect(ByteRange(header, size: size) == range, "\(header)") }
    }

    @Test func mediaTypes() {
        #expect(MediaType.of("app.min.WASM") { [] } == "application/wasm")
        #expect(MediaType.of("apple-app-site-association") { [] } == "application/json")
        for name in ["html", "a.", "a.unknown"] { #expect(MediaType.of(name) { [] } == "application/octet-stream") }
        for end in ["cjs", "xhtml", "xsl", "rss", "m3u8", "ics", "bmp"] {
            #expect(MediaType.of("a." + end) { [] } != "application/octet-stream")
        }
    }

    @Test func filesKeepTheirEncoding() {
        func isUTF8(_ name: String, _ bytes: [UInt8]) -> Bool { MediaType.of(name) { bytes }.hasSuffix("; charset=utf-8") }
        let rows = [
            ("a.html", "<p>é charset=x", true), ("a.html", "<meta charset='UTF-8'>", true), ("a.html", "<META CHARSET = Shift_JIS>", false),
            ("a.htm", "<meta name=a><meta http-equiv=content-type content=\"text/html; charset=koi8-r\">", false),
            ("a.css", "@charset \"iso-8859-1\";", false), ("a.txt", "<meta charset=koi8-r>", true), ("a.js", "", true),
        ]
        for (name, text, wanted) in rows { #expect(isUTF8(name, Array(text.utf8)) == wanted, "\(text)") }
        #expect(!isUTF8("a.txt", [0x47, 0xfc]) && !isUTF8("a.csv", [0xff, 0xfe, 0x41, 0]))
        #expect(isUTF8("a.txt", Array(String(repeating: "€", count: 2_000).utf8.prefix(MediaType.sampleBytes))))
    }

    @Test func conditions() {
        let file = Validators(tag: "\"a\"", modified: 784_111_777)
        let (before, same, after) = (Validators.date(784_111_776), Validators.date(784_111_777), Validators.date(784_111_778))
        let (match, none, since, until) = ("if-match", "if-none-match", "if-modified-since", "if-unmodified-since")
        let rows: [([String: String], Int)] = [
            ([:], 200), ([match: "*"], 200), ([match: "\"b\", \"a\""], 200), ([match: "W/\"a\""], 412), ([match: ""], 412),
            ([none: "*"], 304), ([none: "\"b\",W/\"a\""], 304), ([none: "\"aa\""], 200), ([since: before], 200), ([since: same], 304),
            ([since: after], 304), ([since: "Sunday, 06-Nov-94 08:49:37 GMT"], 304), ([since: "Sun Nov  6 08:49:37 1994"], 304),
            ([since: "soon"], 200), ([until: before], 412), ([until: same], 200), ([until: "soon"], 200),
            ([match: "\"a\"", until: before], 200), ([none: "\"b\"", since: after], 200), ([match: "\"b\"", none: "\"a\""], 412),
        ]
        for (headers, status) in rows { #expect(file.status(headers) == status, "\(headers)") }
        #expect(file.permitsRange(same) && !file.permitsRange(after) && !Validators().permitsRange("soon"))
    }

    @Test func sizes() {
        let rows: [UInt64: String] = [0: "0 B", 1_023: "1023 B", 1_024: "1.0 KiB", 3_000_000: "2.9 MiB", .max: "16777216.0 TiB"]
        for (bytes, text) in rows { #expect(FolderListing.size(bytes) == text) }
    }
}
