// The credentials that let data connections in: made with the session's 101, checked with each data connection's request. In a
// cluster with keys they are signed by the cluster's, so that a data connection is taken by whichever node it comes to.

import PikoBase
import PikoControl
import PikoCrypto
import PikoMemory
import PikoReactor
import PikoWire

/// Makes and checks credentials.
struct DataCredentials {
    private let keys: [MessageAuthentication]

    /// How long a credential is good without its session. Each data connection's 101 brings a new one.
    static let life: UInt64 = 24 * 3_600

    /// The first key signs, all verify: those of the cluster, and the node's own, for what was signed before there were others.
    init(keys: [[UInt8]]) {
        precondition(!keys.isEmpty, "credentials without a key")
        self.keys = keys.map { MessageAuthentication(key: $0) }
    }

    /// With the keys of the cluster and of this node.
    init(_ setup: WorkerSetup) { self.init(keys: setup.clusterKeys + [setup.directKey]) }

    /// Lets agents tell this node from others without learning its name. It comes from the node's own key.
    var nodeTag: UInt64 { keys[keys.count - 1].code(for: Array("node tag".utf8).span).prefix(8).reduce(0) { $0 << 8 | UInt64($1) } }

    private static var now: UInt64 { SystemClock.unixNanoseconds / 1_000_000_000 }

    /// Appends a credential for an agent's data connections of the endpoint. `limit`: when the agent's token ends.
    func write(agent: [UInt8], _ traits: AgentTraits, endpoint: Endpoint, limit: UInt64?, token: TokenDigests, into buffer: inout ByteBuffer) {
        // Such an agent believes only its session's node about visitors, so other nodes must refuse its data connections.
        let key = keys[traits.checksVisitors ? keys.count - 1 : 0]
        let expiry = min(Self.now + Self.life, limit ?? .max)
        DirectCredential(expiry: expiry, agent: agent, endpoint: endpoint.ownBytes, tenant: endpoint.tenant, limit: limit, token: token)
            .write(into: &buffer) { bytes in key.code(for: bytes) }
    }

    private func isValid(_ code: Span<UInt8>, _ bytes: Span<UInt8>) -> Bool {
        for key in keys where key.isValid(code, for: bytes) { return true }
        return false
    }

    /// The credential when it is good; refused when it is not ours, is for another endpoint, or is too old.
    /// A quiet agent gets no new credential. So while this node has its session, only its token's expiry counts.
    func credential(_ text: Span<UInt8>, endpoint: [UInt8], hasSession: (DirectCredential) -> Bool) throws(HTTPError) -> DirectCredential {
        guard let credential = DirectCredential(text, isValid: { code, bytes in isValid(code, bytes) }),
            credential.endpoint == endpoint
        else { throw HTTPError(status: 401, reason: "invalid credential") }
        if credential.expiry > Self.now { return credential }
        guard credential.limit ?? .max > Self.now, hasSession(credential) else {
            throw HTTPError(status: 401, reason: "expired credential")
        }
        return credential
    }
}
