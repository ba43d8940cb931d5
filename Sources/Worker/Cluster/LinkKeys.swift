// The keys of links between nodes. They are derived from the cluster's keys, and serve nothing else. No I/O.

import PikoCrypto

/// The first key proves, and all verify.
struct LinkKeys {
    /// One end of one connection. A proof is of no use for any other end.
    struct End {
        /// Nil if the connection has none, and so can prove nothing.
        let binding: [UInt8]?
        let isServer: Bool

        var other: End { End(binding: binding, isServer: !isServer) }
        fileprivate var statement: [UInt8]? { binding.map { $0 + [isServer ? 1 : 0] } }
    }

    let preShared: PreSharedKeys
    private let keys: [MessageAuthentication]

    init(clusterKeys: [[UInt8]]) {
        func derive(_ purpose: String) -> [[UInt8]] {
            clusterKeys.map { MessageAuthentication(key: $0).code(for: purpose.utf8Span.span) }
        }
        preShared = PreSharedKeys(secrets: derive("piko link handshake"))
        keys = derive("piko link proof").map { MessageAuthentication(key: $0) }
    }

    var isEmpty: Bool { keys.isEmpty }

    func proof(of end: End) -> [UInt8]? {
        guard let statement = end.statement else { return nil }
        return keys.first?.code(for: statement.span)
    }

    func accepts(_ proof: [UInt8], of end: End) -> Bool {
        guard let statement = end.statement else { return false }
        return keys.contains { $0.isValid(proof.span, for: statement.span) }
    }
}
