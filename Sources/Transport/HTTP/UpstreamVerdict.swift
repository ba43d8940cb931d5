// What the error response of an agent, sibling or node says about the request.

package import PikoBase
internal import PikoMemory
package import PikoWire

/// Reads `x-piko-node` and `x-piko-cause`.
enum UpstreamVerdict {
    /// Why the request may go elsewhere. Nil if the response is for the client.
    static func refusal(_ head: borrowing Head, _ bytes: Span<UInt8>, _ passage: Passage) -> UpstreamFailure? {
        guard (501...504).contains(head.status), let field = head.firstValue(of: .xPikoNode) else { return nil }
        if equalsIgnoringCase(bytes, field, "unreached") {
            return cause(head, bytes, passage) == .serviceDisconnected ? .dropped : .unreached(status: head.status)
        }
        if case .node = passage { return .declined }
        return nil
    }

    /// The cause that an error response names. Services can only blame themselves, or refuse a visitor as their agent could.
    static func cause(_ head: borrowing Head, _ bytes: Span<UInt8>, _ passage: Passage) -> FailureCause? {
        guard let cause = head.statedCause(in: bytes) else { return nil }
        if (401..<500).contains(head.status), cause.isAgentsRefusal { return cause }
        return passage.isOurs || head.status >= 500 && cause.isOfService ? cause : nil
    }
}

extension Head {
    /// The value of `x-piko-cause`. Nil without that header, and for the causes of later versions.
    func statedCause(in bytes: Span<UInt8>) -> FailureCause? {
        guard let field = firstValue(of: .xPikoCause) else { return nil }
        return FailureCause.allCases.first { equalsIgnoringCase(bytes, field, $0.name) }
    }
}

extension ClientResponse {
    package var statedCause: FailureCause? { head.statedCause(in: headBytes.span) }
}
