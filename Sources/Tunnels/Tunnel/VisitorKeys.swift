// The secrets by which a listener recognises its servers' statements about visitors. Each tunnel learns one when it connects.

internal import PikoCrypto

/// A service that checks its visitors.
package protocol ChecksVisitors: AnyObject {
    var visitorKeys: VisitorKeys { get }
}

/// The keys of one listener's tunnels.
package final class VisitorKeys {
    /// Digests, so that comparing them tells nothing about a key. The previous sessions of a tunnel may still carry requests.
    private var digests: [ObjectIdentifier: [[UInt8]]] = [:]

    package init() {}

    func add(_ key: String, of tunnel: AnyObject) {
        let digest = SHA256.hash(key)
        let others = digests[ObjectIdentifier(tunnel), default: []].filter { $0 != digest }
        digests[ObjectIdentifier(tunnel)] = [digest] + others.prefix(3)
    }

    package func contains(_ key: [UInt8]) -> Bool {
        let digest = SHA256.hash(key)
        return digests.values.contains { $0.contains(digest) }
    }
}
