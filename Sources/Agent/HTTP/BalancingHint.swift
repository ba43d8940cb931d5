// What the server says about a request for the choice of a pod: `x-piko-credential: balance ADDRESS sticky|any`. No I/O.
//
// The server drops a visitor's copy of the field. No key is checked here, and a client with a TCP stream can write any head.
// So the hint may only choose among the addresses of one backend, and must never admit anyone.

internal import PikoBase
internal import PikoMemory
internal import PikoWire

/// A request's visitor, and whether its endpoint has affinity at the server.
struct BalancingHint {
    let visitor: IPAddress
    let isSticky: Bool

    init?(_ head: Head, _ bytes: Span<UInt8>) {
        guard let range = head.firstValue(of: .xPikoCredential) else { return nil }
        let words = [UInt8](copying: bytes.extracting(range)).split(separator: 0x20, maxSplits: 3)
        guard words.count >= 3, words[0].elementsEqual("balance".utf8) else { return nil }
        guard let visitor = IPAddress(text: String(decoding: words[1], as: UTF8.self)) else { return nil }
        self.visitor = visitor
        isSticky = words[2].elementsEqual("sticky".utf8)
    }
}
