// Answers a device that asks for a token, with its enrolment token or its grant.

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

/// The upstream port's token route.
struct TokenIssuer {
    unowned let port: UpstreamPort
    let proofs: ProofChecker

    /// Takes the request and returns true if it asks for a token.
    func answers(_ agent: UpstreamConnection, from peer: PeerAddress) -> Bool {
        guard agent.head.method == .post else { return false }
        // The answer may come at once, and must not change the connection's input while the head is read from it.
        let bytes = agent.withHeadBytes { [UInt8](copying: $0) }
        let head = agent.head
        guard ReservedPath.text(bytes.span.extracting(head.path(in: bytes.span))) == DeviceProof.path else { return false }
        answer(head, bytes.span, from: peer) { [weak agent] status, answer, lockout in
            let body = answer.documentBytes
            if let lockout { agent?.reportLockout(lockout) }
            agent?.respond(status: status, contentType: "application/json", fields: "Cache-Control: no-store\r\n", body: body.span)
        }
        return true
    }

    /// Calls `done` once, at once or later.
    private func answer(
        _ head: borrowing Head, _ bytes: Span<UInt8>, from peer: PeerAddress,
        done: @escaping (_ status: Int, _ body: JSONValue, _ lockout: FailureCause?) -> Void
    ) {
        let config = port.authentications.devices.config
        func refuse(_ status: Int, _ text: String, lockout: FailureCause? = nil) {
            port.telemetry.count(fleet: .tokensRefused)
            done(status, JSONValue(fields: ["error": .string(text)]), lockout)
        }
        // An unknown tenant gets the same answers as a known one, so that strangers can't find out which tenants exist.
        let id = String(decoding: (try? TenantTable.claim(head, bytes)) ?? [], as: UTF8.self)
        guard let keys = FleetKeys(secrets: config.keys, tenant: port.authentications.tenants.named(id)?.fleetScope ?? id) else {
            return refuse(401, "this server enrols no devices; set its fleet.key_file")
        }
        func giveNonce() {
            let nonce = keys.nonce(at: SystemClock.unixSeconds, from: proofs.origin)
            done(401, JSONValue(fields: ["error": .string(FleetKeys.Refusal.needsNonce.text), "nonce": .string(nonce)]), nil)
        }
        let life = UInt64(clamping: config.tokenLife.components.seconds)
        let issue: FleetKeys.Issue
        do throws(FleetKeys.Refusal) {
            issue = try keys.issue(
                credential: head.credential("DPoP", in: bytes), proof: head.value(named: "dpop", in: bytes) ?? [],
                revoked: port.authentications.revoked, now: SystemClock.unixSeconds, life: life)
        } catch {
            if error == .needsNonce { return giveNonce() }
            return refuse(401, error.text, lockout: error == .revoked ? .tokenRevoked : nil)
        }
        proofs.spend(issue.proofDigest, from: issue.nonceOrigin) { [self] isFirstUse in
            guard isFirstUse else { return giveNonce() }
            let tenants = port.authentications.tenants
            if tenants.named(id)?.isSuspended == true { return refuse(503, "tenant suspended", lockout: .tenantSuspended) }
            guard tenants.admits(id) else { return refuse(401, "unknown tenant") }
            if tenants.named(id)?.access.admits(peer.ip) == false { return refuse(403, "address not allowed") }
            if id.isEmpty, issue.isEnrolment, port.authentications.users.table.covers(device: issue.device) {
                return refuse(403, "an invited user owns this prefix; make an enrolment token with another piko fleet key --prefix")
            }
            if id.isEmpty, issue.isEnrolment, port.authentications.users.wouldInherit(device: issue.device) {
                return refuse(403, "a route, header rule or reach for a user covers this prefix; remove it, or choose another prefix")
            }
            note(issue, tenant: id, peer, port.telemetry)
            let grant = issue.grant.map { JSONValue.string($0) }
            done(200, JSONValue(fields: ["token": .string(issue.token), "expires_in": JSONValue(unsigned: life), "grant": grant]), nil)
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
