// A client's first bytes, sent behind the upgrade request to save a round trip. See "Early data" in docs/dev/protocol-direct.md.

internal import PikoMemory
internal import PikoReactor

/// The bytes that a client sends before the server's 101.
package final class EarlyData {
    private let startReading: () -> Void
    private var channel: Channel?
    /// Kept for another attempt, in case the server rejects the request.
    private var bytes: [UInt8] = []
    private var sentCount: Int = 0

    private static let bytesMax: Int = 16_384

    /// `startReading` runs when a request that permits early data has been sent.
    package init(startReading: @escaping () -> Void) { self.startReading = startReading }

    package var count: Int { bytes.count }

    /// Whether the caller should stop reading from the client.
    package var isFull: Bool { bytes.count >= Self.bytesMax }

    /// The bytes that the caller must still send after the 101.
    package var unsent: [UInt8] { Array(bytes[sentCount...]) }

    /// Whether the service may have received any bytes.
    var hasSent: Bool { sentCount > 0 }

    package func append(_ more: Span<UInt8>) {
        bytes += [UInt8](copying: more)
        let end: Int = min(bytes.count, Self.bytesMax)
        guard let channel, end > sentCount else { return }
        let piece: [UInt8] = Array(bytes[sentCount..<end])
        sentCount = end
        channel.write(piece.span)
    }

    func begin(over channel: Channel) {
        self.channel = channel
        startReading()
    }

    /// The attempt delivered nothing, so all bytes count as unsent again.
    func rewind() {
        channel = nil
        sentCount = 0
    }
}
