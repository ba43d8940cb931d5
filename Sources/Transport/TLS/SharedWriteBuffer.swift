// One buffer for the small writes of all TLS channels of a loop, so that it stays in the processor's cache.

internal import PikoMemory
internal import PikoReactor

/// The buffer changes hands only while it is empty.
final class SharedWriteBuffer: AfterTurn {
    private var spare = ByteBuffer()
    private var borrower: TLSChannel?

    /// Swaps it with the channel's empty `output`, until the next call or the end of the turn.
    func lend(to channel: TLSChannel, as output: inout ByteBuffer, _ loop: Loop) {
        run()
        precondition(spare.isEmpty && output.isEmpty, "bytes of one channel in the buffer of another")
        swap(&output, &spare)
        borrower = channel
        loop.afterTurn(self)
    }

    override func run() { borrower.take()?.returnBuffer(to: &spare) }
}
