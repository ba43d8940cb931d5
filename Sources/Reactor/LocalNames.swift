// Names below `localhost` mean this machine (RFC 6761 section 6.3), but many systems don't resolve them.

extension Resolution {
    /// How long the system may take to say otherwise.
    private static let localTimeout = Duration.seconds(1)

    /// Answers with loopback unless the system knows the name. A hosts file or a container's network may give it another address.
    static func local(
        host: String, port: UInt16, _ loop: Loop, completion: @escaping (Result<[SocketAddress], ResolveError>) -> Void
    ) -> Resolution {
        let loopback = ["127.0.0.1", "::1"].compactMap { SocketAddress(address: $0, port: port) }
        weak var running: Resolution?
        let timer = CallbackTimer(loop) {
            running?.cancel()
            completion(.success(loopback))
        }
        // The completion owns the timer, so a cancelled lookup ends both.
        let resolution = Resolution(loop) { result in
            timer.cancel()
            completion(.success((try? result.get()) ?? loopback))
        }
        running = resolution
        timer.schedule(after: localTimeout)
        resolution.start(host: host, port: port)
        return resolution
    }
}
