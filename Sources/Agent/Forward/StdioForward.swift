// `piko forward --stdio`: one connection, between standard input and output and an endpoint.

internal import PikoBase
internal import PikoReactor

/// Ends the program when the connection is over and all of its output is written.
final class StdioForward: ChannelDelegate {
    private let context: ProgramContext
    /// The exit status, once the connection is over.
    private var status: Int32?
    private var isWritten = false

    init(_ forwarder: Forwarder, _ context: ProgramContext) throws(SystemError) {
        self.context = context
        super.init()
        var ends = try StandardStreams.open()
        forwarder.ended = { [self] isComplete in
            status = isComplete ? 0 : 1
            endIfDone()
        }
        forwarder.serve(try Stream(context.loop, adopting: ends.takeFirst()))
        let output = try Stream(context.loop, adopting: ends.takeSecond())
        output.delegate = self
        output.resumeReading()
    }

    /// Standard output has failed: its reader has left.
    override func channel(_ channel: Channel, received bytes: inout MutableSpan<UInt8>) { context.end(1, lingerMax: .zero) }

    override func channelEnded(_ channel: Channel) {
        channel.close()
        isWritten = true
        endIfDone()
    }

    private func endIfDone() {
        if let status, isWritten { context.end(status, lingerMax: .seconds(30)) }
    }
}
