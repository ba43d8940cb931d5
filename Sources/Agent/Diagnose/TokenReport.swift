// What the agent's token says about itself, judged by this machine's clock. Nobody proves here that it is good: that is the server's to
// do. The token itself is never shown.

internal import PikoAuthentication
internal import PikoTelemetry

/// A look at a token.
enum TokenReport {
    /// The checks of a token, for listeners on the endpoints. `now`: seconds since 1970.
    static func checks(_ token: String, endpoints: [String], now: UInt64) -> [Diagnosis.Check] {
        guard !token.isEmpty else { return [.init("token", .note, "none is configured; a server that requires a token answers 401")] }
        let claims: TokenClaims
        do throws(AuthenticationError) {
            claims = try TokenClaims.unproven(of: Array(token.utf8).span)
        } catch {
            return [.init("token", .fail, "it can't be read: \(error.detail)", hint: "it must be a signed JWT (docs/tokens.md), whole and on one line")]
        }
        var checks = [times(claims, now)]
        if let names = claims.endpoints?.names {
            let missing = endpoints.filter { claims.endpoints?.permits(Array($0.utf8)) == false }
            checks.append(
                missing.isEmpty
                    ? .init("token endpoints", .ok, names.joined(separator: ", "))
                    : .init(
                        "token endpoints", .fail, "\(names.joined(separator: ", ")): not \(missing.joined(separator: ", "))",
                        hint: Invite(token: token) == nil
                            ? "get a token that lists these endpoints in piko.endpoints, or change endpoint_id"
                            : "use a name that your invite covers"))
        } else if claims.hasEmptyEndpoints {
            checks.append(.init("token endpoints", .note, "an empty list, which a server with a domain rejects"))
        } else {
            checks.append(.init("token endpoints", .ok, "every endpoint (it has no claim piko.endpoints)"))
        }
        return checks
    }

    private static func times(_ claims: TokenClaims, _ now: UInt64) -> Diagnosis.Check {
        var facts: [String] = []
        if let issuer = claims.issuer { facts.append("iss \(String(decoding: issuer, as: UTF8.self))") }
        if let audiences = claims.audiences {
            facts.append("aud " + audiences.map { String(decoding: $0, as: UTF8.self) }.joined(separator: " "))
        }
        for (name, time) in [("iat", claims.issuedAt), ("nbf", claims.notBefore), ("exp", claims.expiry)] {
            if let time { facts.append("\(name) \(Timestamp.text(unixSeconds: time))") }
        }
        let text = facts.isEmpty ? "no iss, aud or time claims" : facts.joined(separator: ", ")
        if let expiry = claims.expiry, expiry <= now {
            return .init("token", .fail, "\(text): expired \(Diagnosis.span(now - expiry)) ago", hint: "get a new token, or set the clock of this machine")
        }
        if let start = claims.notBefore, start > now + TokenClaims.clockAheadMax {
            return .init("token", .fail, "\(text): not valid for another \(Diagnosis.span(start - now))", hint: "check this machine's clock, or wait")
        }
        if let issued = claims.issuedAt, issued > now + TokenClaims.clockAheadMax {
            return .init("token", .warn, "\(text): issued \(Diagnosis.span(issued - now)) in the future", hint: "this machine's clock is behind, or the issuer's clock is ahead")
        }
        guard let expiry = claims.expiry else { return .init("token", .ok, "\(text): it never expires") }
        return .init("token", .ok, "\(text): valid for \(Diagnosis.span(expiry - now))")
    }
}
