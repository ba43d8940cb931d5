// Heads as they are passed on (RFC 9110 section 7.6): hop-by-hop fields end here, framing is written anew in one canonical
// form, everything else goes through byte for byte and in its order.
//
// Field lines that are kept lie side by side in the bytes mostly, so they are copied in runs, not one by one. That a line
// may be copied as it is rests on the parser's checks: a field line that it took can't be read in two ways.

public import PikoMemory

/// What a written head says about its connection.
public enum ConnectionMode: Sendable {
    /// Nothing: an HTTP/1.1 connection stays open.
    case keepAlive
    /// `Connection: keep-alive`, for HTTP/1.0 clients that asked for it.
    case keepAliveNamed
    /// `Connection: close`
    case close
    /// `Connection: Upgrade`, and the Upgrade field as it came.
    case upgrade
}

/// What a route changes in a request. The client's `x-piko-endpoint` is dropped too.
public struct RoutedRequest: Sendable {
    /// How much of the path is left out.
    public let strippedBytes: Int
    /// Set if the start of the path is replaced instead, with the length of that part.
    public let rewrite: (paths: PathRewrite, matchedBytes: Int)?

    public init(strippedBytes: Int, rewrite: (paths: PathRewrite, matchedBytes: Int)? = nil) {
        self.strippedBytes = strippedBytes
        self.rewrite = rewrite
    }
}

/// How a request is changed on its way.
public struct RequestRewrite: Sendable {
    public var connection = ConnectionMode.keepAlive
    /// How the body will be sent: `none`, `length` or `chunked`.
    public var framing = BodyFraming.none
    /// The client's address as text, for X-Forwarded-For; empty: what says how the request came is passed on as it is.
    public var client: [UInt8] = []
    /// What becomes of what the request says about how it came.
    public var forwarding = Forwarding.append
    /// Whether a sibling or node sent the request, and so has judged its X-Forwarded-Prefix, -Port and -Ssl. A rule may have set them.
    public var comesFromOurs = false
    /// Whether this hop counts for CDN-Loop and Max-Forwards. A whole cluster counts once.
    public var countsAsPass = false
    /// Whether the client came over TLS.
    public var isSecure = false
    /// Whether to say `x-piko-forward: true`.
    public var forward = false
    /// Whether it gets the `AdmissionMark`.
    public var isAdmitted = false
    /// Whether `x-piko-authorization` goes along.
    public var keepsAuthorization = false
    /// Whether `x-piko-endpoint` goes along.
    public var keepsEndpoint = false
    /// Whether `x-piko-replay` goes along. Only the inspector may set it.
    public var keepsReplay = false
    /// A path without a slash at its end, put in front of the target's; `*` and the target of CONNECT have no path and
    /// stay as they are.
    public var targetPrefix: [UInt8] = []
    /// Whether the path `/` becomes `targetPrefix` without a slash.
    public var isPrefixBare = false
    /// The `Host` that it gets; empty: its own.
    public var host: [UInt8] = []
    /// Whether `x-piko-node` and `x-piko-forward` go along as they came: to a process of ours, which judges them.
    public var keepsNode = false
    /// Field lines of ours that go along, each with its end.
    public var fields: [UInt8] = []
    /// What the request is known by; nil: what it says of that goes through as it came.
    public var trace: RequestTrace?
    public var routed: RoutedRequest?
    /// What the endpoint's rules change.
    public var edits: FieldEdits?

    public init() {}
}

/// How a response is changed on its way.
public struct ResponseRewrite: Sendable {
    public var connection = ConnectionMode.keepAlive
    /// How the body will be sent; with `none`, a Content-Length that only describes (HEAD, 304) is kept.
    public var framing = BodyFraming.none
    /// For a service that names a host which the client can't use.
    public var hostRestoration: HostRestoration?
    /// For a service that knows its pages by another path than the client does.
    public var prefixMapping: PrefixMapping?
    /// Field lines of ours.
    public var fields: [UInt8] = []
    /// The Set-Cookie fields to leave out, by the offset of their names.
    public var droppedCookies: [Int] = []
    /// Any other fields to leave out, in the same way and in ascending order.
    public var droppedFields: [Int] = []
    /// Whether the fields that would override `Cache-Control: private` are left out (`PrivateResponse`).
    public var isPrivate = false
    /// Whether `x-piko-cause` is passed on. The next worker or node trusts it.
    public var keepsCause = true

    public init() {}

    /// Whether any field is added or left out.
    public var changesFields: Bool { !fields.isEmpty || !droppedCookies.isEmpty || !droppedFields.isEmpty || isPrivate }
}

/// Writes heads that came from one side for the other side.
public enum HeadWriter {
    /// Writes the request of `head`, whose bytes are `bytes`. The target is written in origin form, whatever form it came
    /// in; a request without Host gets one (RFC 9112 section 3.2), empty if need be.
    public static func writeRequest(
        _ head: Head, _ bytes: Span<UInt8>, rewrite: RequestRewrite, into output: inout ByteBuffer
    ) {
        output.append(bytes.extracting(head.methodRange))
        output.append(0x20)
        let stripped = rewrite.routed?.strippedBytes ?? 0
        if rewrite.routed?.rewrite == nil {
            writeTarget(head, bytes, prefix: rewrite.targetPrefix.span, isBare: rewrite.isPrefixBare, stripping: stripped, into: &output)
        } else {
            writeTarget(head, bytes, routed: rewrite.routed, into: &output)
        }
        output.append(" HTTP/1.1\r\n")
        let isHostKept = rewrite.host.isEmpty
        if !head.contains(.host) || !isHostKept {
            output.append("Host: ")
            output.append(rewrite.host.span)
            if isHostKept, let host = head.hostRange { output.append(bytes.extracting(host)) }
            output.append("\r\n")
        }
        let marksPass = rewrite.countsAsPass && head.contains(.xForwardedFor)
        let ruled = rewrite.edits?.ruledTrace ?? []
        copyFields(head, bytes, without: rewrite.edits?.dropped ?? [], into: &output) { field in
            switch field.known {
            case .other: !field.isConnectionNamed
            case .host: isHostKept
            case .contentLength, .xPikoCredential, .xPikoExpect, .xPikoTenant, .xPikoHide, .xPikoPrefix: false
            case .xPikoForward, .xPikoNode: rewrite.keepsNode
            case .xForwardedFor, .xForwardedProto, .xForwardedHost, .forwarded, .xRealIP:
                rewrite.client.isEmpty || rewrite.forwarding.keeps(field.known)
            case .xForwardedPrefix: stripped == 0 && (rewrite.comesFromOurs || rewrite.forwarding != .replace)
            case .xForwardedPort, .xForwardedSSL: rewrite.comesFromOurs || rewrite.forwarding != .replace
            case .cdnLoop: !marksPass && !field.isConnectionNamed
            case .xPikoAuthorization: rewrite.keepsAuthorization
            case .xPikoEndpoint: rewrite.keepsEndpoint && rewrite.routed == nil
            case .xPikoReplay: rewrite.keepsReplay
            case .upgrade: rewrite.connection == .upgrade
            case .expect: head.expectContinue
            case .traceparent, .tracestate, .xRequestID: !field.isConnectionNamed && rewrite.trace?.keeps(field.known, ruled: ruled) ?? true
            default: !field.isConnectionNamed && !field.known.isHopByHop
            }
        }
        if !rewrite.client.isEmpty { ForwardedFields.write(head, bytes, rewrite, into: &output) }
        if marksPass { CDNLoop.addPass(head, bytes, without: rewrite.edits?.dropped ?? [], into: &output) }
        if stripped > 0 {
            StrippedPrefix.writeField(bytes.extracting(head.originTarget.prefix(stripped)), beside: rewrite.edits, into: &output)
        }
        if let edits = rewrite.edits {
            output.append(edits.added.span)
            output.append(edits.identity.span)
        }
        output.append(rewrite.fields.span)
        rewrite.trace?.writeFields(without: ruled, into: &output)
        if rewrite.forward { output.append("x-piko-forward: true\r\n") }
        if rewrite.isAdmitted { output.append(AdmissionMark.field) }
        if head.acceptsTrailers { output.append("TE: trailers\r\n") }
        writeFraming(rewrite.framing, into: &output)
        writeConnection(rewrite.connection, alsoNaming: head.acceptsTrailers ? "TE" : "", into: &output)
        output.append("\r\n")
    }

    /// Writes the response of `head`, whose bytes are `bytes`.
    public static func writeResponse(
        _ head: Head, _ bytes: Span<UInt8>, rewrite: ResponseRewrite, into output: inout ByteBuffer
    ) {
        output.append("HTTP/1.1 ")
        output.appendDecimal(UInt64(head.status))
        output.append(0x20)
        output.append(bytes.extracting(head.reason))
        output.append("\r\n")
        let restores = rewrite.hostRestoration != nil || rewrite.prefixMapping != nil
        copyFields(head, bytes, without: rewrite.droppedFields, into: &output) { field in
            switch field.known {
            case .other where rewrite.isPrivate: !field.isConnectionNamed && !PrivateResponse.isOverridden(by: field, bytes)
            case .other: !field.isConnectionNamed
            // A word between nodes, which no service may say.
            case .contentLength, .xPikoNode: false
            case .xPikoCause: rewrite.keepsCause && !field.isConnectionNamed
            case .location, .refresh, .setCookie:
                !restores && !field.isConnectionNamed && !rewrite.droppedCookies.contains(field.name.lowerBound)
            case .upgrade: rewrite.connection == .upgrade
            default: !field.isConnectionNamed && !field.known.isHopByHop
            }
        }
        if restores { writeRestored(head, bytes, rewrite, into: &output) }
        if !rewrite.fields.isEmpty { output.append(rewrite.fields.span) }
        if rewrite.framing == .none, let length = head.contentLength, head.status >= 200, head.status != 204, !head.isChunked {
            writeFraming(.length(length), into: &output)
        } else {
            writeFraming(rewrite.framing, into: &output)
        }
        writeConnection(rewrite.connection, alsoNaming: "", into: &output)
        output.append("\r\n")
    }

    /// Writes the fields that may name a host or a path that only the service knows. The host comes first, because a full URL's path
    /// is mapped only if it names the client's host.
    private static func writeRestored(
        _ head: Head, _ bytes: Span<UInt8>, _ rewrite: ResponseRewrite, into output: inout ByteBuffer
    ) {
        for field in head.fields where HostRestoration.concerns(field.known) && !field.isConnectionNamed {
            if rewrite.droppedCookies.contains(field.name.lowerBound) || rewrite.droppedFields.contains(field.name.lowerBound) { continue }
            output.append(bytes.extracting(field.name))
            output.append(": ")
            var value = ByteBuffer()
            if let host = rewrite.hostRestoration {
                host.write(field.known, bytes.extracting(field.value), into: &value)
            } else {
                value.append(bytes.extracting(field.value))
            }
            if let mapping = rewrite.prefixMapping {
                mapping.write(field.known, value.span, into: &output)
            } else {
                output.append(value.span)
            }
            output.append("\r\n")
        }
    }

    /// Copies the lines of the fields that `keeps` wants, in runs of neighbours.
    @inline(__always)
    private static func copyFields(
        _ head: Head, _ bytes: Span<UInt8>, without dropped: [Int], into output: inout ByteBuffer, keeps: (HeaderField) -> Bool
    ) {
        guard let first = head.fields.first else { return }
        var runStart = first.name.lowerBound
        var position = runStart
        var isRunning = true
        var next = 0
        for field in head.fields {
            position = field.name.lowerBound
            let isDropped = next < dropped.count && dropped[next] == position
            if isDropped { next += 1 }
            let isKept = !isDropped && keeps(field)
            if isKept == isRunning { continue }
            if isRunning { output.append(bytes.extracting(runStart..<position)) } else { runStart = position }
            isRunning = isKept
        }
        if isRunning { output.append(bytes.extracting(runStart..<head.length - 2)) }
    }

    /// Appends the target as `writeRequest` writes it.
    public static func writeTarget(_ head: Head, _ bytes: Span<UInt8>, routed: RoutedRequest? = nil, into output: inout ByteBuffer) {
        guard let (paths, matchedBytes) = routed?.rewrite else {
            return writeTarget(head, bytes, prefix: Span(), isBare: false, stripping: routed?.strippedBytes ?? 0, into: &output)
        }
        let prefix = paths.servicePath
        if matchedBytes == 0 { return writeTarget(head, bytes, prefix: prefix.span, isBare: false, stripping: 0, into: &output) }
        output.append(prefix.span)
        output.append(bytes.extracting(head.originTarget.dropFirst(matchedBytes)))
    }

    static func writeTarget(
        _ head: Head, _ bytes: Span<UInt8>, prefix: Span<UInt8>, isBare: Bool, stripping count: Int, into output: inout ByteBuffer
    ) {
        switch head.targetForm {
        case _ where isBare:
            output.append(prefix)
            output.append(bytes.extracting(head.originTarget.dropFirst()))
        case _ where count > 0:
            let rest = bytes.extracting(head.originTarget.dropFirst(count))
            output.append(prefix)
            if rest.isEmpty || rest[0] != 0x2f { output.append(0x2f) }
            output.append(rest)
        case .origin:
            output.append(prefix)
            output.append(bytes.extracting(head.target))
        case .asterisk, .authority:
            output.append(bytes.extracting(head.target))
        case .absolute:
            let path = head.originTarget
            if path.isEmpty {
                // RFC 9112 section 3.2.4: OPTIONS for a server as a whole.
                if head.method == .options {
                    output.append("*")
                } else {
                    output.append(prefix)
                    output.append("/")
                }
                return
            }
            output.append(prefix)
            if bytes[path.lowerBound] != 0x2f { output.append(0x2f) }
            output.append(bytes.extracting(path))
        }
    }

    static func writeFraming(_ framing: BodyFraming, into output: inout ByteBuffer) {
        switch framing {
        case .none, .untilClose, .tunnel:
            break
        case .length(let length):
            output.append("Content-Length: ")
            output.appendDecimal(length)
            output.append("\r\n")
        case .chunked:
            output.append("Transfer-Encoding: chunked\r\n")
        }
    }

    /// Connection names TE when that is sent (RFC 9110 section 10.1.4).
    static func writeConnection(_ mode: ConnectionMode, alsoNaming option: StaticString, into output: inout ByteBuffer) {
        let isNaming = option.utf8CodeUnitCount > 0
        switch mode {
        case .keepAlive:
            if !isNaming { return }
            output.append("Connection: ")
        case .keepAliveNamed: output.append(isNaming ? "Connection: keep-alive, " : "Connection: keep-alive")
        case .close: output.append(isNaming ? "Connection: close, " : "Connection: close")
        case .upgrade: output.append(isNaming ? "Connection: Upgrade, " : "Connection: Upgrade")
        }
        output.append(option)
        output.append("\r\n")
    }
}
