// Tells apart the users or tenants that have had one name. After a partition, a node may learn of another's agents before both have the
// same records. A successor's visitors must not reach the former owner then.

import PikoMemory
import PikoText
import PikoWire

/// Travels between nodes as the value of `x-piko-forward`.
struct OwnerTag: Equatable {
    private let number: UInt64

    init(user id: UInt64) { number = id }

    init(tenantScope: String) { number = FNV.hash64(tenantScope.utf8) }

    /// Nil if the request names no owner.
    init?(_ head: borrowing Head, _ bytes: Span<UInt8>) {
        guard let value = head.firstValue(of: .xPikoForward), !value.isEmpty else { return nil }
        var number: UInt64 = 0
        for index in value {
            let digit = bytes[index] &- UInt8(ascii: "0")
            guard digit < 10 else { return nil }
            number = number &* 10 &+ UInt64(digit)
        }
        self.number = number
    }

    func writeField(into buffer: inout ByteBuffer) {
        buffer.append("x-piko-forward: ")
        buffer.appendDecimal(number)
        buffer.append("\r\n")
    }
}
