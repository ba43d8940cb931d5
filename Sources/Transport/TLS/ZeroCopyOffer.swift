// How an agent offers to carry streams outside TLS. See "Zero-copy" in docs/dev/protocol-direct.md.
//
// The offer names its TLS session. Behind a proxy that ends TLS, the server has another session, and so ignores the offer.

internal import PikoCrypto
internal import PikoMemory
package import PikoReactor
internal import PikoText
package import PikoWire

/// The `x-piko-zero-copy` field.
package enum ZeroCopyOffer {
    private static let name: StaticString = "x-piko-zero-copy"

    /// The field for a request on this channel. Nil without TLS 1.3.
    package static func field(on channel: Channel) -> String? { value(channel).map { "\(name): \($0)" } }

    /// Whether the other end of this very channel made the offer.
    package static func isMade(_ head: borrowing Head, _ bytes: Span<UInt8>, on channel: Channel) -> Bool {
        guard let field = head.fields.first(where: { equalsIgnoringCase(bytes, $0.name, name) }), let expected = value(channel)
        else { return false }
        return [UInt8](copying: bytes.extracting(field.value)).elementsEqual(expected.utf8)
    }

    private static func value(_ channel: Channel) -> String? { (channel as? TLSChannel)?.facts?.binding.map { Hex.encode($0) } }
}
