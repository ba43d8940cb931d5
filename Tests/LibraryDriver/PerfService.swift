// The upgraded connections of perf/service.c, served through the library, so that perf/load.c can measure both.

import Foundation
import Piko

/// The block of perf/pattern.h.
private let block: [UInt8] = (1...UInt64(1 << 17)).map { (index: UInt64) -> UInt64 in
    var word: UInt64 = index &* 0x9E37_79B9_7F4A_7C15
    word = (word ^ (word >> 30)) &* 0xBF58_476D_1CE4_E5B9
    return word ^ (word >> 27)
}.withUnsafeBytes { Array($0) }

func servePerf(_ connection: PikoConnection) async throws {
    let head: String = String(decoding: try await connection.inbound.next() ?? [], as: UTF8.self)
    try await connection.write("HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: perf\r\n\r\n".utf8)
    if head.hasPrefix("GET /echo") { return try await echo(connection) }
    while head.hasPrefix("GET /source") { try await connection.write(block) }
    var (count, misplaced): (Int, Int) = (0, 0)
    for try await bytes in connection.inbound {
        if bytes.first != block[count % block.count] || bytes.last != block[(count + bytes.count - 1) % block.count] { misplaced += 1 }
        count += bytes.count
    }
    try await connection.write("\(count) \(misplaced)\n".utf8)
}
