// The claims that a port may demand. Open connections keep these digests, so that a stricter port can judge them without their tokens.

/// What a token has, or what a port demands.
package struct TokenTerms: Equatable, Sendable {
    private var digests: [UInt64] = []
    private var namesEndpoints = false

    package init() {}

    init(issuer: [UInt8]?, audiences: [[UInt8]], namesEndpoints: Bool) {
        digests = audiences.map(TokenDigest.audience)
        if let issuer { digests.append(TokenDigest.issuer(issuer)) }
        self.namesEndpoints = namesEndpoints
    }

    package init(_ policy: TokenPolicy) {
        self.init(issuer: policy.issuer, audiences: policy.audience.map { [$0] } ?? [], namesEndpoints: policy.requiresEndpoints)
    }

    package func meets(_ demands: TokenTerms) -> Bool {
        (namesEndpoints || !demands.namesEndpoints) && demands.digests.allSatisfy(digests.contains)
    }
}
