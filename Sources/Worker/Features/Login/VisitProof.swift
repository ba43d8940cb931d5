// What a worker tells the next worker or node about a request that has passed an endpoint's rules:
//
//     x-piko-credential: visit DIGEST ADDRESS SUBJECT EMAIL DOMAIN [CODE]
//
// Every version drops that field from the requests that it passes on, so neither an old worker nor an old node can carry a client's, and
// no service gets ours. Between nodes, CODE authenticates the words, the host and the request's `x-piko-node` proof.

import PikoBase
import PikoMemory
import PikoWire

/// The words of that field. An empty word stands for a missing value.
struct VisitProof {
    /// `EndpointPolicy.digest` at the worker that has checked the request.
    let digest: String
    let address: IPAddress?
    let visitor: Visitor?

    private var words: String {
        "visit \(digest) \(address?.description ?? "") \(visitor?.subject ?? "") \(visitor?.email ?? "") \(visitor?.domain ?? "") "
    }

    /// The field line for a sibling. Its last word keeps the spaces before it from being trimmed.
    var siblingField: [UInt8] { Array("x-piko-credential: \(words)-\r\n".utf8) }

    /// The field line for a node; empty without a cluster key. `fields`: what `HopProof.fields` returned for the request.
    func nodeField(host: [UInt8], after fields: [UInt8], _ hop: HopProof) -> [UInt8] {
        let proof = fields.drop { $0 != 0x20 }.dropFirst().prefix { $0 != 0x0d }
        guard let code = hop.code(for: signed(host: host, proof: Array(proof))) else { return [] }
        return Array("x-piko-credential: \(words)".utf8) + Base64.url.encode(code) + [0x0d, 0x0a]
    }

    private func signed(host: [UInt8], proof: [UInt8]) -> [UInt8] {
        Array("piko node request 2\n\(words)\n".utf8) + host + [0x0a] + proof
    }

    /// The proof of a request that a sibling or node has sent, if it has a valid one.
    static func read(_ head: borrowing Head, _ bytes: Span<UInt8>, _ origin: Origin, _ hop: HopProof) -> VisitProof? {
        guard origin.isRelayed || origin.isNode, head.count(of: .xPikoCredential) == 1, let field = head.firstValue(of: .xPikoCredential)
        else { return nil }
        let words = [UInt8](copying: bytes.extracting(field)).split(separator: 0x20, omittingEmptySubsequences: false)
            .map { String(decoding: $0, as: UTF8.self) }
        guard words.count == 7, words[0] == "visit" else { return nil }
        let proof = VisitProof(
            digest: words[1], address: IPAddress(text: words[2]),
            visitor: words[3].isEmpty ? nil : Visitor(subject: words[3], email: words[4], domain: words[5]))
        if origin.isRelayed { return proof }
        guard let node = head.firstValue(of: .xPikoNode), let code = Base64.url.decode(Array(words[6].utf8).span) else { return nil }
        let signed = proof.signed(host: EndpointName.host(from: head, bytes: bytes), proof: [UInt8](copying: bytes.extracting(node)))
        return hop.isValid(code, for: signed) ? proof : nil
    }
}
