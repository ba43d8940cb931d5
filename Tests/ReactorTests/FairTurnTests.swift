// Many transfers in one loop receive only a little in each turn while a neighbour sends small messages.

import Glibc
import PikoReactor
import Testing

extension ReactorTests {
    @Suite struct FairTurnTests {
        private static let shareBytes = 32_768

        @Test(arguments: backends) func transfersYieldOnlyWhileANeighbourIsThere(backend: BackendChoice) throws {
            let loop = try Loop(backend: backend)
            let readers = (0..<11).map { _ in Recorder() }
            let pairs = try readers.map { try connectedToPlain(loop, $0) }
            for (stream, _) in pairs { stream.resumeReading() }
            let piece = [UInt8](repeating: 1, count: 60_000)

            /// What each transfer got in the last turn. Sends more for the next one.
            func received(besideMessagesOf size: Int) -> [Int] {
                let counts = readers.dropFirst().map(\.bytes.count)
                // Two messages in one receive would look like a larger one.
                let isHeard = !readers[0].bytes.isEmpty
                for reader in readers { reader.bytes = [] }
                for (_, sender) in pairs.dropFirst() { _ = send(sender, piece, piece.count, Int32(MSG_DONTWAIT)) }
                if isHeard { _ = send(pairs[0].1, piece, size, Int32(MSG_DONTWAIT)) }
                return counts
            }

            _ = send(pairs[0].1, piece, 1, 0)
            pump(loop, "short turns") { received(besideMessagesOf: 100).allSatisfy { $0 == Self.shareBytes } }
            pump(loop, "long turns beside pings") { received(besideMessagesOf: 40).count { $0 > Self.shareBytes } >= 8 }
            for (stream, sender) in pairs {
                stream.abort()
                close(sender)
            }
        }
    }
}
