// Opens many connections to an echo service and checks every byte.

import Piko
import Synchronization

func pattern(seed: Int, count: Int) -> [UInt8] {
    let unit: [UInt8] = Array("\(seed) piko ".utf8)
    var bytes: [UInt8] = unit
    while bytes.count < count { bytes += bytes }
    return Array(bytes.prefix(count))
}

private let answered: Atomic<Int> = Atomic(0)

/// `parallel` tasks each open `count` connections in turn. Their first connections are all open at the same time.
func load(_ piko: PikoClient) async throws {
    let (parallel, count): (Int, Int) = (number("parallel") ?? 1, number("count") ?? 1)
    try await withThrowingDiscardingTaskGroup { group in
        for task in 0..<parallel {
            group.addTask {
                for round in 0..<count {
                    try await piko.withConnection(to: endpoint) { connection in
                        try await exchange(pattern(seed: task * count + round, count: number("bytes") ?? 1_000), over: connection)
                        if answered.add(1, ordering: .relaxed).newValue % 100 == 0 { log("progress", ["heap": "\(heapBytes())"]) }
                        while answered.load(ordering: .relaxed) < parallel { try await Task.sleep(for: .milliseconds(200)) }
                        await connection.finish()
                        guard try await connection.inbound.next() == nil else { throw Failed() }
                    }
                }
            }
        }
    }
}

private func exchange(_ sent: [UInt8], over connection: PikoConnection) async throws {
    async let writing: Void = connection.write(sent)
    var received: [UInt8] = []
    while received.count < sent.count, let bytes = try await connection.inbound.next() { received += bytes }
    try await writing
    guard received == sent else { throw Failed() }
}
