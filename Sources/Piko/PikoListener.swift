// The connections of an endpoint as an asynchronous sequence.

/// The incoming connections of an endpoint. The sequence ends when the task is cancelled or the listener has stopped.
///
/// Close each connection when you are done with it, or call ``PikoConnection/use(_:)``. A dropped connection is reset, unless you finished it.
public struct PikoListener: AsyncSequence, AsyncIteratorProtocol, Sendable {
    let queue: AcceptQueue

    /// All iterators share one queue, so each connection is delivered once.
    public func makeAsyncIterator() -> PikoListener { self }

    /// Waits for the next connection.
    public func next() async -> PikoConnection? { await queue.next() }
}
