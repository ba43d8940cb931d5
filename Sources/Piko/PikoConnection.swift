// A connection as the application sees it.

/// A two-way byte stream through Piko. One task may read while another writes.
public final class PikoConnection: Sendable {
    /// The client's `address:port` as the server sees it. It is `nil` for outgoing connections and with the original server.
    public let clientAddress: String?
    let end: ChannelEnd

    init(_ end: ChannelEnd, clientAddress: String?) {
        self.end = end
        self.clientAddress = clientAddress
    }

    deinit { Task { @LoopActor [end] in await end.dropped() } }

    /// The received bytes, in chunks of any size. The sender is held back while nobody reads.
    public var inbound: Inbound { Inbound(connection: self) }

    /// Queues the bytes, waiting for room if the peer reads slowly. Concurrent writes don't interleave.
    ///
    /// If this throws, some of the bytes may have been sent. The connection is then reset.
    public func write(_ bytes: [UInt8]) async throws(PikoError) { try await end.write(bytes) }

    /// Writes other bytes, such as `Data` or a string's `utf8`.
    @inlinable
    public func write(_ bytes: some Sequence<UInt8>) async throws(PikoError) { try await write(Array(bytes)) }

    /// Tells the peer that no more bytes follow. Reading continues, except through the original server, which has no half-close.
    public func finish() async { await end.finish() }

    /// Sends the queued bytes and closes the connection. Waits for ``PikoConfiguration/timeout`` at most.
    public func close() async { await end.close() }

    /// Resets the connection, so that the peer doesn't mistake a partial answer for a whole one.
    public func abort() async { await end.abort() }

    /// Turns the connection into a connected, non-blocking stream socket. Unread bytes are kept.
    ///
    /// The result is the TCP socket itself if the connection is direct, has no TLS and holds no unread bytes. Otherwise it is
    /// one end of a Unix socket pair that the library relays. Keep the listener running while you use an accepted connection's socket.
    ///
    /// - Returns: A descriptor that the caller must close.
    public func detach() async throws(PikoError) -> Int32 { try await end.detach() }

    /// Runs `body`, then closes the connection. Resets it if `body` throws.
    ///
    /// - Throws: The error of `body`, or a ``PikoError`` if the server does not acknowledge the last bytes.
    public nonisolated(nonsending) func use<Value>(
        _ body: nonisolated(nonsending) (PikoConnection) async throws -> Value
    ) async throws -> Value {
        do {
            let value: Value = try await body(self)
            if let error: PikoError = await end.close() { throw error }
            return value
        } catch {
            await end.abort()
            throw error
        }
    }

    /// The received bytes of a connection. The sequence ends when the peer finishes, and throws if the connection breaks.
    public struct Inbound: AsyncSequence, AsyncIteratorProtocol, Sendable {
        let connection: PikoConnection

        /// A new iterator continues where the last one stopped.
        public func makeAsyncIterator() -> Inbound { self }

        /// Waits for the next chunk, which is never empty.
        public func next() async throws(PikoError) -> [UInt8]? { try await next(isolation: nil) }

        /// Waits for the next chunk on behalf of an actor.
        public func next(isolation actor: isolated (any Actor)?) async throws(PikoError) -> [UInt8]? {
            defer { withExtendedLifetime(connection) {} }
            return try await connection.end.read()
        }
    }
}
