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
        #expect(MediaType.of("app.min.WASM") == "application/wasm")
        #expect(["html", "a.", "a.unknown"].allSatisfy { MediaType.of($0) == "application/octet-stream" })
    }
}
