// The fleet's keys at a worker: which keys check an agent's token, and the answer to a device that asks for a token.

import PikoAuthentication
import PikoBase
import PikoConfig
import PikoControl
import PikoJSON
import PikoMemory
import PikoReactor
import PikoServerSettings
import PikoTelemetry
import PikoTransport
import PikoWire

/// The fleets of one configuration. Each tenant has its own.
final class FleetGate {
    private let config: FleetConfig
    private let subjectKey: [UInt8]
    private var ports: [String: PortAuthentication] = [:]

    init(_ config: FleetConfig, subjectKey: [UInt8]) {
        self.config = config
        self.subjectKey = subjectKey
    }

    var isEnabled: Bool { config.isEnabled }

    private func tokens(of tenant: String) -> PortAuthentication {
        if let known = ports[tenant] { return known }
        var auth = AuthConfig()
        // Only makes the port ask for tokens. Its keys follow.
        auth.hmacSecretKeyFile = "fleet"
        let port = PortAuthentication(.upstream, tenant: tenant, auth, subjectKey: subjectKey)
        for secret in FleetKeys(secrets: config.keys, tenant: tenant)?.tokenSecrets ?? [] { port.told(.secret, secret) }
        port.told(.end, [])
        ports[tenant] = port
        return port
    }

    /// The keys that check this token: the fleet's, or the ordinary ones of the port or tenant.
    func keys(for token: [UInt8], beside ordinary: PortAuthentication) -> PortAuthentication {
        guard isEnabled, !ordinary.isClosed else { return ordinary }
        let isDevice = (try? CompactToken(token.span))?.keyIdentifier == Array(FleetKeys.keyIdentifier.utf8)
        return isDevice || !ordinary.isEnabled ? tokens(of: ordinary.port.tenant) : ordinary
    }

    /// Whether one of the fleet's keys has this digest.
    func hasKey(_ mark: UInt64, of tenant: [UInt8]) -> Bool {
        isEnabled && mark != 0 && tokens(of: String(decoding: tenant, as: UTF8.self)).hasKey(mark)
    }

    /// The token in the Authorization field, after this scheme. Empty if there is none.
    static func token(_ scheme: String, _ head: borrowing Head, _ bytes: Span<UInt8>) -> [UInt8] {
        guard let place = head.firstValue(of: .authorization) else { return [] }
        let value = [UInt8](copying: bytes.extracting(place))
        return value.starts(with: "\(scheme) ".utf8) ? Array(value.dropFirst(scheme.utf8.count + 1)) : []
    }

    /// The value of a field that the parser has no name for.
    static func field(_ name: StaticString, _ head: borrowing Head, _ bytes: Span<UInt8>) -> [UInt8]? {
        for field in head.fields where equalsIgnoringCase(bytes, field.name, name) {
            return [UInt8](copying: bytes.extracting(field.value))
        }
        return nil
    }

    static func isTokenRequest(_ head: borrowing Head, _ bytes: Span<UInt8>) -> Bool {
        head.method == .post && ReservedPath.text(bytes.extracting(head.path(in: bytes))) == DeviceProof.path
    }

    /// Answers a device's request for a token. Calls `done` once, with the status and the body, at once or later.
    func answer(
        _ head: borrowing Head, _ bytes: Span<UInt8>, from peer: PeerAddress, _ port: UpstreamPort, done: @escaping (Int, JSONValue) -> Void
    ) {
        func refuse(_ status: Int, _ text: String) {
            port.telemetry.count(fleet: .tokensRefused)
            done(status, JSONValue(fields: ["error": .string(text)]))
        }
        // An unknown tenant gets the same answers as a known one, so that strangers can't find out which tenants exist.
        let id = String(decoding: (try? TenantTable.claim(head, bytes)) ?? [], as: UTF8.self)
        guard let keys = FleetKeys(secrets: config.keys, tenant: id) else {
            return refuse(401, "this server enrols no devices; set its fleet.key_file")
        }
        func giveNonce() {
            let nonce = keys.nonce(at: SystemClock.unixSeconds, from: port.proofs.origin)
            done(401, JSONValue(fields: ["error": .string(FleetKeys.Refusal.needsNonce.text), "nonce": .string(nonce)]))
        }
        let life = UInt64(clamping: config.tokenLife.components.seconds)
        let issue: FleetKeys.Issue
        do throws(FleetKeys.Refusal) {
            issue = try keys.issue(
                credential: Self.token("DPoP", head, bytes), proof: Self.field("dpop", head, bytes) ?? [],
                revoked: port.authentications.revoked, now: SystemClock.unixSeconds, life: life)
        } catch {
            return error == .needsNonce ? giveNonce() : refuse(401, error.text)
        }
        port.proofs.spend(issue.proofDigest, from: issue.nonceOrigin) { [self] isFirstUse in
            guard isFirstUse else { return giveNonce() }
            let tenants = port.authentications.tenants
            if tenants.named(id)?.isSuspended == true { return refuse(503, "tenant suspended") }
            guard tenants.admits(id) else { return refuse(401, "unknown tenant") }
            if tenants.named(id)?.access.admits(peer.ip) == false { return refuse(403, "address not allowed") }
            note(issue, tenant: id, peer, port.telemetry)
            let grant = issue.grant.map { JSONValue.string($0) }
            done(200, JSONValue(fields: ["token": .string(issue.token), "expires_in": JSONValue(unsigned: life), "grant": grant]))
        }
    }

    private func note(_ issue: FleetKeys.Issue, tenant: String, _ peer: PeerAddress, _ telemetry: WorkerTelemetry) {
        telemetry.count(fleet: .tokensIssued)
        guard issue.isEnrolment else { return }
        telemetry.count(fleet: .enrolments)
        telemetry.log.info(.upstream, "device enrolled") {
            $0.field("device", issue.device)
            if !tenant.isEmpty { $0.field("tenant-id", tenant) }
            $0.field("agent_addr", peer.ip?.description ?? "")
        }
    }
}
