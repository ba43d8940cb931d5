// Builds the bytes of a replay from a captured request and the user's edits. Anything unedited stays as it came, so signatures still match.

internal import PikoJSON
internal import PikoMemory
internal import PikoReactor
internal import PikoTelemetry
internal import PikoText
internal import PikoWire

/// The request of a replay.
enum ReplayRequest {
    /// `edits` may have `method`, `uri`, `header_list` (replaces all headers), `set_headers`, `body` (Base64) and `allow_truncated`.
    static func bytes(of original: CapturedMessage, id: Int, edits: JSONValue, signer: WebhookSignature? = nil) throws(APIError) -> [UInt8]
    {
        var text: MessageText = MessageText(original.head)
        let isChunked: Bool = text["transfer-encoding"] != nil
        let hadLength: Bool = text["content-length"] != nil
        let body: [UInt8] = try body(of: original, edits)
        text.words[0] = try string(edits, "method") ?? text.words[0]
        if let uri: String = try string(edits, "uri"), uri != text.words[1] {
            text.words[1] = PercentText.encode(bytes: Array(uri.utf8)) { $0 < 0x80 }
        }
        if let list: [HeaderLine] = try headers(edits, "header_list") { text.headers = unmask(list, from: text.headers) }
        for header in try headers(edits, "set_headers") ?? [] { text.set(header) }
        signer?.sign(&text, body: body, now: SystemClock.unixNanoseconds / 1_000_000_000)
        text.set(HeaderLine("x-piko-expect", ""))
        text.set(HeaderLine("Transfer-Encoding", isChunked ? "chunked" : ""))
        text.set(HeaderLine("Content-Length", !isChunked && (hadLength || !body.isEmpty) ? "\(body.count)" : ""))
        text.set(HeaderLine("x-piko-replay", "\(id)"))
        guard !text.lines.contains(where: { $0.utf8.contains(where: HeaderLine.isLineEnd) }) else {
            throw APIError(400, "the method, the path and the headers must not contain line breaks")
        }
        let head: [UInt8] = text.bytes
        if try Head(validating: head, .request).upgradePresent {
            throw APIError(409, "WebSocket and other upgraded connections can't be replayed; reconnect from the client")
        }
        return head + (isChunked ? chunked(body, trailers: original.trailers) : body)
    }

    private static func body(of original: CapturedMessage, _ edits: JSONValue) throws(APIError) -> [UInt8] {
        if let text: String = try string(edits, "body") {
            guard let body: [UInt8] = [UInt8](base64: text) else { throw APIError(400, "body must be Base64") }
            return body
        }
        guard !original.isTruncated || edits["allow_truncated"] == .bool(true) else {
            throw APIError(
                409,
                "only \(original.keptBytes) of \(original.size)\(original.awaitsChunks ? " or more" : "") body bytes were kept; "
                    + "supply a body, or allow a truncated one (--allow-truncated)")
        }
        return original.body
    }

    /// A masked value stands for the original value of that header.
    private static func unmask(_ list: [HeaderLine], from originals: [HeaderLine]) -> [HeaderLine] {
        var unused: [String: ArraySlice<HeaderLine>] = Dictionary(grouping: originals, by: \.key).mapValues { $0[...] }
        return list.map { (header: HeaderLine) in
            let original: HeaderLine? = unused[header.key]?.popFirst()
            return header.value == HeaderLine.mask ? original ?? header : header
        }
    }

    private static func string(_ edits: JSONValue, _ name: String) throws(APIError) -> String? {
        guard let value: JSONValue = edits[name] else { return nil }
        guard let text: String = value.string else { throw APIError(400, "\(name) must be a string") }
        return text
    }

    private static func headers(_ edits: JSONValue, _ name: String) throws(APIError) -> [HeaderLine]? {
        guard let value: JSONValue = edits[name] else { return nil }
        guard let pairs: [[String]] = value.array?.map({ $0.array?.compactMap(\.string) ?? [] }), pairs.count <= 256,
            pairs.allSatisfy({ $0.count == 2 && !$0[0].utf8.contains(UInt8(ascii: ":")) })
        else { throw APIError(400, "\(name) must be a list of at most 256 [name, value] pairs") }
        return pairs.map { HeaderLine($0[0], $0[1]) }
    }

    private static func chunked(_ body: [UInt8], trailers: [UInt8]) -> [UInt8] {
        var output: ByteBuffer = ByteBuffer()
        if !body.isEmpty {
            ChunkedEncoder.writeHeader(size: body.count, into: &output)
            output.append(body.span)
            ChunkedEncoder.writeChunkEnd(into: &output)
        }
        ChunkedEncoder.writeEnd(trailers: trailers.span, into: &output)
        return [UInt8](copying: output.span)
    }
}
