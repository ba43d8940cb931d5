// Decides what a response's redirects and cookies need, so that they lead to the host and path that the visitor asked for.
// A worker restores the path of its route. An agent restores the host, and maps the path of its service's URL.

internal import PikoBase
internal import PikoMemory
internal import PikoWire

/// Applies the pure rules of `PikoWire` to a connection's current exchange.
enum AddressRestoration {
    /// Takes the connection's own edits, and adds the restorations that the response needs.
    static func rewrite(_ response: Head, _ bytes: Span<UInt8>, for client: HTTPConnection) -> ResponseRewrite {
        var rewrite = exchange(&client.responseEdits, with: ResponseRewrite())
        guard response.contains(.location) || response.contains(.refresh) || response.contains(.setCookie) else { return rewrite }
        rewrite.hostRestoration = hostRestoration(response, bytes, for: client)
        rewrite.prefixMapping = prefixMapping(response, bytes, for: client)
        return rewrite
    }

    /// Whether the request is for exactly its route's path. Out of line, because it copies the settings.
    @inline(never)
    static func isPrefixBare(for client: HTTPConnection) -> Bool {
        client.withHeadBytes { client.context.settings.servicePath.isBare(in: client.head, $0) }
    }

    /// Answers 502 in place of a redirect that would lead the visitor back to the same URL forever. Returns whether it did.
    static func refusesLoop(_ response: Head, _ bytes: Span<UInt8>, for client: HTTPConnection) -> Bool {
        guard [301, 302, 303, 307, 308].contains(response.status), !mayChange(response, bytes) else { return false }
        guard client.head.method == .get, let location = response.firstValue(of: .location) else { return false }
        guard let restoration = hostRestoration(response, bytes, for: client) else { return false }
        let target = client.withHeadBytes { client.context.settings.servicePath.target(of: client.head, $0) }
        let isSecure = client.withHeadBytes { client.head.isForwardedHTTPS($0) }
        guard let hint = restoration.loopHint(bytes.extracting(location), target: target, isClientSecure: isSecure) else { return false }
        client.summary.reason = hint
        let error = HTTPError(status: 502, reason: "the service redirects in a loop", cause: .serviceError, hint: hint)
        client.respondError(error, by: .service)
        return true
    }

    /// Whether the response says that the same request may get another answer next time: with a cookie, or later.
    private static func mayChange(_ response: Head, _ bytes: Span<UInt8>) -> Bool {
        for field in response.fields where equalsIgnoringCase(bytes, field.name, "retry-after") { return true }
        return response.contains(.setCookie)
    }

    private static func hostRestoration(_ response: Head, _ bytes: Span<UInt8>, for client: HTTPConnection) -> HostRestoration? {
        guard client.context.settings.restoresHost(in: response, bytes), let range = client.head.hostRange else { return nil }
        let settings = client.context.settings
        let host = client.withHeadBytes { [UInt8](copying: $0.extracting(range)) }
        return HostRestoration(
            service: settings.hostHeader, address: settings.serviceAddress, isLoopback: settings.isServiceLoopback, client: host,
            isSecure: settings.isServiceSecure)
    }

    private static func prefixMapping(_ response: Head, _ bytes: Span<UInt8>, for client: HTTPConnection) -> PrefixMapping? {
        if let (paths, matchedBytes) = client.routed?.rewrite {
            return client.withHeadBytes { paths.mapping(for: client.head, $0, matchedBytes: matchedBytes) }
        }
        guard let stripped = client.withHeadBytes({ StrippedPrefix(client.routed, client.head, $0, edits: client.exchange.edits) }) else {
            return client.withHeadBytes { client.context.settings.servicePath.mapping(for: client.head, $0) }
        }
        return stripped.mapping(for: response, bytes) { client.routeLength(of: $0) }
    }
}
