// What a worker says about a tunnel that it gives to another one, with the session's state in it.

import PikoAuthentication
import PikoBase
import PikoControl
import PikoMemory
import PikoTransport
import PikoWire

/// A tunnel's state on its way to another worker: what the worker knows of it, then the session's.
enum MovedTunnel {
    /// What comes before the token's digests, where a quota's subject could be, which is never so low.
    private static let tokenMark: UInt64 = 1

    static func description(of tunnel: Tunnel, state: Span<UInt8>) -> ByteBuffer {
        var writer = StateWriter()
        // One byte more where streams have preambles: whoever does not know of them can't go on with the session.
        let agent = (tunnel.agent ?? []) + (tunnel.hasPreambles ? [1] : [])
        writer.write(agent.span)
        writer.write(state)
        writer.write(tunnel.origin.since)
        writer.write(Array(tunnel.origin.address.utf8).span)
        writer.write(Array(tunnel.origin.program.utf8).span)
        let token = tunnel.token
        let offer = tunnel.offer.flatMap { $0.isTracked ? $0 : nil }
        let writesToken = !token.digests.isEmpty || offer != nil
        if let expiry = tunnel.expiry ?? (tunnel.quotas.isEmpty && !writesToken ? nil : .max) { writer.write(expiry) }
        for quota in tunnel.quotas { writer.write(quota) }
        if writesToken {
            for number in [tokenMark, token.digests.key, token.digests.subject, token.digests.id] { writer.write(number) }
            for text in [token.subject, token.id] { writer.write(Array(text.utf8).span) }
        }
        if let offer { writer.write(Array(offer.text.utf8).span) }
        var bytes = ByteBuffer()
        swap(&bytes, &writer.bytes)
        return bytes
    }

    /// Reads it; the session's own state goes into `state`.
    static func read(_ bytes: Span<UInt8>, state: inout ByteBuffer) throws(StateReadError) -> TunnelTerms {
        var reader = StateReader()
        var terms = TunnelTerms()
        var name = ByteBuffer()
        try reader.string(bytes, into: &name)
        var known = [UInt8](copying: name.span)
        terms.hasPreambles = known.count % ControlLimits.agentBytes == 1
        if terms.hasPreambles { known.removeLast() }
        terms.agent = known.isEmpty ? nil : known
        try reader.string(bytes, into: &state)
        terms.origin.since = try reader.number(bytes)
        terms.origin.address = try text(bytes, &reader)
        terms.origin.program = try text(bytes, &reader)
        if !reader.isAtEnd(bytes) { terms.expiry = try reader.number(bytes) }
        if terms.expiry == .max { terms.expiry = nil }
        while !reader.isAtEnd(bytes) {
            let key = try reader.number(bytes)
            if key == tokenMark {
                terms.token.digests = TokenDigests(
                    key: try reader.number(bytes), subject: try reader.number(bytes), id: try reader.number(bytes))
                terms.token.subject = try text(bytes, &reader)
                terms.token.id = try text(bytes, &reader)
                if !reader.isAtEnd(bytes) { terms.offer = try offer(bytes, &reader) }
                break
            }
            guard terms.quotas.count < Quota.countMax else { throw StateReadError() }
            terms.quotas.append(try reader.quota(of: key, bytes))
        }
        try reader.end(bytes)
        return terms
    }

    private static func offer(_ bytes: Span<UInt8>, _ reader: inout StateReader) throws(StateReadError) -> TunnelOffer {
        var text = ByteBuffer()
        try reader.string(bytes, into: &text)
        guard let offer = ReservedPath.text(text.span).flatMap(TunnelOffer.init(text:)) else { throw StateReadError() }
        return offer
    }

    private static func text(_ bytes: Span<UInt8>, _ reader: inout StateReader) throws(StateReadError) -> String {
        var text = ByteBuffer()
        try reader.string(bytes, into: &text)
        guard text.count <= TunnelOrigin.textBytesMax, let known = ReservedPath.text(text.span) ?? (text.isEmpty ? "" : nil) else {
            throw StateReadError()
        }
        return known
    }
}
