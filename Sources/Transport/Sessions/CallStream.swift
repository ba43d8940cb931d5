// A call from an agent to its server: one line each way, on a stream that the agent opens in its session (docs/dev/protocol.md).

import PikoBase
import PikoMemory
public import PikoReactor

/// Reads one line from a stream, within a size and a time. The stream keeps it alive.
public final class CallStream: ChannelDelegate {
    public static let bytesMax = 32_768
    private static let timeMax = Duration.seconds(10)

    private let channel: Channel
    private var bytes: [UInt8] = []
    private var timer: CallbackTimer?
    private var done: (([UInt8]?) -> Void)?

    /// Calls `done` once: with the line, and then the caller closes the stream; or with nil after the stream has failed.
    public static func read(from channel: Channel, loop: Loop, done: @escaping ([UInt8]?) -> Void) {
        let reader = CallStream(channel)
        reader.done = done
        reader.timer = CallbackTimer(loop) { [unowned reader] in reader.fail() }
        reader.timer?.schedule(after: timeMax)
        channel.delegate = reader
        channel.resumeReading()
    }

    public static func write(_ line: [UInt8], to channel: Channel) {
        let bytes = line + [UInt8(ascii: "\n")]
        channel.write(bytes.span)
    }

    private init(_ channel: Channel) {
        self.channel = channel
        super.init()
    }

    public override func channel(_ channel: Channel, received piece: inout MutableSpan<UInt8>) {
        guard done != nil else { return }
        guard bytes.count + piece.count <= Self.bytesMax else { return fail() }
        bytes += [UInt8](copying: piece.span)
        guard bytes.last == UInt8(ascii: "\n") else { return }
        timer = nil
        done.take()?(bytes)
    }

    public override func channelEnded(_ channel: Channel) { fail() }

    public override func channelFailed(_ channel: Channel, error: ChannelError) { fail() }

    private func fail() {
        guard let done = done.take() else { return }
        timer = nil
        channel.abort()
        done(nil)
    }
}
