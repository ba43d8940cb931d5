// A number that stands for a node, so that agents can ask about a node without knowing its name.

import PikoMemory
import PikoWire

/// Every node computes the same hash for a node's ID.
enum NodeHash {
    static func of(_ id: String) -> UInt64 {
        let text = NodeProof.fieldText(ofNode: id)
        return AgentRegion.key(text.span)
    }

    /// The node that a request's proof names. Nil in a cluster without keys.
    static func sender(_ head: borrowing Head, _ bytes: Span<UInt8>) -> UInt64? {
        guard let value = head.firstValue(of: .xPikoNode) else { return nil }
        for index in value where bytes[index] == UInt8(ascii: ";") {
            return AgentRegion.key(bytes.extracting(value.lowerBound..<index))
        }
        return nil
    }
}
