// Reads the answer to a gRPC health check.

internal import PikoMemory
internal import PikoReactor
internal import PikoWire

/// Collects the response until `GRPCHealth` has a verdict.
final class GRPCHealthReader: ChannelDelegate {
    private var response: ByteBuffer = ByteBuffer()
    private let done: (_ failure: String?) -> Void

    /// `done` must close the channel.
    init(done: @escaping (_ failure: String?) -> Void) { self.done = done }

    override func channel(_ channel: Channel, received bytes: inout MutableSpan<UInt8>) {
        response.append(bytes.span)
        let verdict: GRPCHealth.Verdict? = GRPCHealth.verdict(response.span)
        switch verdict {
        case .serving: done(nil)
        case .failed(let reason): done(reason)
        case nil: break
        }
    }

    override func channelFailed(_ channel: Channel, error: ChannelError) { done("no answer over HTTP/2; is this a gRPC service?") }
}
