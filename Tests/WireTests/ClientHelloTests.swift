// The server name of a ClientHello, however it is split, and Postgres' requests before it.

import Foundation
import PikoWire
import Testing

private func vector(_ width: Int, _ bytes: [UInt8]) -> [UInt8] {
    (0..<width).reversed().map { UInt8(truncatingIfNeeded: bytes.count >> (8 * $0)) } + bytes
}

private func names(_ texts: String...) -> [UInt8] { [0, 0] + vector(2, vector(2, texts.flatMap { [0] + vector(2, Array($0.utf8)) })) }

private func padding(_ count: Int) -> [UInt8] { [0, 21] + vector(2, [UInt8](repeating: 0, count: count)) }

/// A ClientHello in records of `size` bytes.
private func hello(_ extensions: [UInt8]?, size: Int = 16_384) -> [UInt8] {
    let start: [UInt8] = [3, 3] + [UInt8](repeating: 7, count: 32) + [0, 0, 2, 0x13, 1, 1, 0]
    let message: [UInt8] = [1] + vector(3, start + (extensions.map { vector(2, $0) } ?? []))
    return stride(from: 0, to: message.count, by: size).flatMap { [22, 3, 1] + vector(2, Array(message[$0...].prefix(size))) }
}

private let gssRequest: [UInt8] = [0, 0, 0, 8, 4, 210, 22, 48]

@Suite struct ClientHelloTests {
    @Test func serverNames() {
        let rows: [([UInt8], String?)] = [
            (hello(names("db.example.com")), "db.example.com"),
            (hello(names("DB.Example.com.")), "db.example.com"),
            (hello(padding(2_000) + names("late.example.com")), "late.example.com"),
            (hello(names("a.b"), size: 1), "a.b"),
            (hello(names("a.b")) + [23, 3, 3, 0, 1, 0], "a.b"),
            (hello(nil), nil), (hello(padding(3)), nil), (hello(names("")), nil), (hello(names("a/b.c")), nil),
            (hello(names("a\0.b")), nil),
            (hello(names(String(repeating: "a", count: 254))), nil),
        ]
        for (index, (bytes, name)) in rows.enumerated() {
            #expect(ClientHelloFuzz.read([bytes[...]]) == .init(hello: ClientHello(serverName: name)), "row \(index)")
            #expect(ClientHelloFuzz.failure(of: bytes) == nil, "row \(index)")
        }
    }

    @Test func refusals() {
        let rows: [([UInt8], ClientHelloError)] = [
            (Array("GET".utf8), .notTLS), ([22, 2], .notTLS), ([0, 0, 0, 9], .notTLS),
            ([22, 3, 1, 0, 0], .malformed), ([22, 3, 1, 0, 1, 2], .malformed), ([22, 3, 1, 0, 1, 1, 23], .malformed),
            ([22, 3, 1, 0, 4, 1, 0, 0, 0], .malformed),
            (hello(names("a.b", "c.d")), .malformed), (hello(names("a.b") + names("c.d")), .malformed), (hello([0, 0, 0, 9]), .malformed),
            ([22, 3, 1, 0x40, 1], .tooLong), (hello(padding(16_384), size: 1_000), .tooLong), (hello(padding(6_000), size: 1), .tooLong),
        ]
        for (index, (bytes, error)) in rows.enumerated() { #expect(ClientHelloFuzz.read([bytes[...]]).error == error, "row \(index)") }
    }

    @Test func postgresAsksOnceForEachKindOfEncryption() {
        let (ssl, tls) = (TLSOpening.sslRequest, hello(names("a.b")))
        let rows: [([[UInt8]], String, Bool)] = [
            ([ssl, tls], "S", true), ([gssRequest, ssl, tls], "NS", true), ([gssRequest, tls], "N", true),
            ([ssl, ssl], "S", false), ([ssl, gssRequest], "S", false), ([gssRequest, gssRequest], "N", false),
        ]
        for (parts, answers, isRead) in rows {
            let reading = ClientHelloFuzz.read(parts.map { $0[...] })
            #expect(
                reading
                    == .init(answers: Array(answers.utf8), hello: isRead ? .init(serverName: "a.b") : nil, error: isRead ? nil : .notTLS))
        }
    }

    @Test func corpus() throws {
        let folder = URL(fileURLWithPath: #filePath).deletingLastPathComponent().deletingLastPathComponent()
            .appending(path: "Corpus/client_hello")
        let files = try FileManager.default.contentsOfDirectory(atPath: folder.path)
        #expect(files.count >= 6)
        for file in files {
            #expect(ClientHelloFuzz.failure(of: try [UInt8](Data(contentsOf: folder.appending(path: file)))) == nil, "\(file)")
        }
    }
}
