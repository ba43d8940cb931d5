// Reads an agent's `x-piko-offer` header, and checks its claims against the token. The supervisor decides the rest.

import PikoAuthentication
import PikoBase
import PikoMemory
import PikoWire

enum OfferHeader {
    /// Returns nil if the agent announces and claims nothing.
    static func read(_ head: borrowing Head, _ bytes: Span<UInt8>, token: TokenPermission?) throws(ClaimRefusal) -> TunnelOffer? {
        var values: [String] = []
        for field in head.fields where equalsIgnoringCase(bytes, field.name, "x-piko-offer") {
            values.append(String(decoding: [UInt8](copying: bytes.extracting(field.value)), as: UTF8.self))
        }
        guard let offer = EndpointOffer(values.joined(separator: ",")) else { throw ClaimRefusal(.invalid) }
        guard offer.hasClaims else { return offer.kind == nil ? nil : TunnelOffer(offer) }
        guard let token else { throw ClaimRefusal(.noToken, offer.names.first) }
        do throws(ClaimRefusal) {
            return try token.claims.request(offer)
        } catch {
            // A tenant's token lacks what the tenant was granted later.
            throw head.contains(.xPikoTenant) ? ClaimRefusal(.tenantToken, error.name) : error
        }
    }

    /// The header of the 101. It tells the agent that the server has understood, and which port the endpoint has.
    static func answer(_ offer: EndpointOffer, for endpoint: Endpoint, _ rules: VisitorRules) -> String {
        var answer = EndpointOffer(kind: offer.kind, port: offer.port)
        if offer.visitors != nil {
            (answer.visitors, answer.visitorKey) = (rules.login == nil ? .address : .login, rules.agentKey(of: endpoint))
        }
        let granted = answer.text
        return "x-piko-offer: \(granted.isEmpty ? "accepted" : granted)\r\n"
    }
}

extension TunnelOffer {
    /// Whether the supervisor has to know the offer. Plain HTTP endpoints cost nothing.
    var isTracked: Bool { offer.hasClaims || offer.kind != .http || !offer.guards.isEmpty }
}
