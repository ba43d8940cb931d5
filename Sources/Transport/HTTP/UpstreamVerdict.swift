// What the error response of an agent, sibling or node says about the request.

internal import PikoBase
internal import PikoMemory
internal import PikoWire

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
        guard let field = head.firstValue(of: .xPikoCause) else { return nil }
        let cause = FailureCause.allCases.first { equalsIgnoringCase(bytes, field, $0.name) }
        if (401..<500).contains(head.status), cause?.isAgentsRefusal == true { return cause }
        return passage.isOurs || head.status >= 500 && cause?.isOfService == true ? cause : nil
    }
}
