// What the driver does with one connection, chosen by handler=NAME.

import Foundation
import Piko

struct Failed: Error {}

func handle(_ connection: PikoConnection) async throws {
    switch options["handler"] {
    case "commands": try await obey(connection)
    case "detach": try await echoDetached(connection)
    case "perf": try await servePerf(connection)
    case "send": try await connection.write(pattern(seed: 0, count: number("bytes") ?? 0))
    default: try await echo(connection)
    }
}

func echo(_ connection: PikoConnection) async throws(PikoError) {
    for try await bytes in connection.inbound { try await connection.write(bytes) }
}

/// The peer's first chunk says what to do.
private func obey(_ connection: PikoConnection) async throws {
    let command: String = String(decoding: try await connection.inbound.next() ?? [], as: UTF8.self)
    log("handling", ["command": command, "client": connection.clientAddress ?? ""])
    defer { log("handled", ["command": command]) }
    switch command {
    case "sleep": try await Task.sleep(for: .seconds(600))
    case "flood": while true { try await connection.write([UInt8](repeating: 0, count: 1 << 20)) }
    case "throw": throw Failed()
    case "detach": try await echoDetached(connection)
    case "writers":
        try await withThrowingDiscardingTaskGroup { group in
            for byte: UInt8 in 0..<4 { group.addTask { try await connection.write([UInt8](repeating: byte, count: 1 << 20)) } }
        }
    case "interrupt":
        try await withThrowingTaskGroup { group in
            group.addTask { try await connection.write([UInt8](repeating: 0, count: 64 << 20)) }
            _ = try await connection.inbound.next()
            group.cancelAll()
        }
    case "aborted":
        await connection.abort()
        _ = try await connection.inbound.next()
    case "late":
        await connection.finish()
        try await connection.write("late".utf8)
    default: try await echo(connection)
    }
}

private func echoDetached(_ connection: PikoConnection) async throws {
    let descriptor: Int32 = try await connection.detach()
    var (domain, size): (Int32, socklen_t) = (0, 4)
    getsockopt(descriptor, SOL_SOCKET, SO_DOMAIN, &domain, &size)
    log("detached", ["kind": domain == AF_UNIX ? "pair" : "tcp"])
    Thread.detachNewThread {
        _ = fcntl(descriptor, F_SETFL, 0)
        var buffer: [UInt8] = [UInt8](repeating: 0, count: 65_536)
        while case let count = read(descriptor, &buffer, buffer.count), count > 0 { send(descriptor, buffer, count, Int32(MSG_NOSIGNAL)) }
        close(descriptor)
    }
}
