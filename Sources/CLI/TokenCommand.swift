// `piko token …`: makes secrets and tokens, and shows what a token says.
internal import PikoAuthentication
internal import PikoBase
internal import PikoConfig
internal import PikoCrypto
internal import PikoHelpers
internal import PikoReactor
internal import PikoServerSettings
internal import PikoTelemetry
internal import PikoText

enum TokenCommand {
    /// A new secret: 256 random bits as text.
    static func makeSecret() -> String {
        NewToken.secret(of: Random.bytes(SecretStrength.bytesMin)) + "\n"
    }

    /// A new token.
    static func create(_ invocation: Invocation) throws(CommandFailure) -> String {
        let config = try ConfigurationFile.load(TokenCreationConfig.self, invocation, environment: [:])
        let key = try signingKey(config.keyFile)
        var token = NewToken()
        token.endpoints = config.endpoints
        if config.expires > .zero { token.expiry = now + max(1, UInt64(clamping: config.expires.components.seconds)) }
        (token.subject, token.id, token.issuer, token.audience) = (config.subject, config.id, config.issuer, config.audience)
        token.limits = QuotaLimits(
            tunnels: config.tunnelsMax.value, endpoints: config.endpointsMax.value, streams: config.streamsMax.value,
            requestRate: config.requestRateMax.value)
        token.claimable = ClaimScope(hosts: config.hosts, ports: config.ports)
        token.claimsMax = config.claimsMax.value
        return token.signed(with: key) + "\n"
    }

    private static var now: UInt64 { SystemClock.unixNanoseconds / 1_000_000_000 }

    private static func signingKey(_ file: String) throws(CommandFailure) -> SigningKey {
        let text = try read(file, "--key-file")
        do throws(KeyError) {
            if isPEM(text) { return try SigningKey(pem: Array(text.utf8)) }
        } catch {
            let reason =
                error != .malformed
                ? error.text
                : text.contains("PUBLIC KEY")
                    ? "holds the public key; sign with the private one" : "holds no usable private key; use a PEM key without a passphrase"
            throw CommandFailure("piko: --key-file: \(file): \(reason)")
        }
        if let problem = SecretStrength.problem(of: text) {
            throw CommandFailure("piko: --key-file: \(file): \(problem); \(SecretStrength.hint)")
        }
        do throws(KeyError) {
            return try SigningKey(secret: Array(text.utf8))
        } catch {
            throw CommandFailure("piko: --key-file: \(file): \(error.text)")
        }
    }

    private static func isPEM(_ text: String) -> Bool { text.contains("-----BEGIN ") }

    private static func read(_ file: String, _ flag: String) throws(CommandFailure) -> String {
        do throws(ConfigError) {
            return try SecretFile.read(file, flag, FileContents.read)
        } catch {
            throw CommandFailure("piko: \(error.message)")
        }
    }

    // MARK: Inspect

    /// What a token says, and whether it can be used now.
    static func inspect(_ invocation: Invocation) throws(CommandFailure) -> String {
        let config = try ConfigurationFile.load(TokenInspectionConfig.self, invocation, environment: [:])
        var text = try read(config.tokenFile, "--token-file")
        // As it is copied from a header.
        if text.lowercased().hasPrefix("bearer ") { text = String(text.dropFirst(7)) }
        let token = Array((InviteToken(text: text)?.agent ?? text).utf8)
        let claims: TokenClaims
        let algorithm: SignatureAlgorithm
        do throws(AuthenticationError) {
            algorithm = try CompactToken(token.span).algorithm
            claims = try TokenClaims.unproven(of: token.span)
        } catch {
            throw CommandFailure("piko: this is not a valid token: \(error.detail)")
        }
        let signature = try signatureState(token, config)
        let report = lines(claims, algorithm, signature.text).map { "\($0): \(VisibleText.escaping($1))\n" }.joined()
        guard let problem = signature.problem ?? problem(of: claims) else { return report }
        _ = Output.print(report)
        throw CommandFailure("piko: this token can't be used: \(problem)")
    }

    private static func problem(of claims: TokenClaims) -> String? {
        if let expiry = claims.expiry, expiry <= now { return "it expired \(Diagnosis.span(now - expiry)) ago" }
        if let seconds = claims.secondsUntilValid(at: now) { return "it is not valid for another \(Diagnosis.span(seconds))" }
        return nil
    }

    private static func lines(_ claims: TokenClaims, _ algorithm: SignatureAlgorithm, _ signature: String) -> [(String, String)] {
        func text(_ bytes: [UInt8]) -> String { String(decoding: bytes, as: UTF8.self) }
        func time(_ seconds: UInt64) -> String {
            let distance = seconds > now ? "in \(Diagnosis.span(seconds - now))" : "\(Diagnosis.span(now - seconds)) ago"
            return "\(Timestamp.text(unixSeconds: seconds)) (\(distance))"
        }
        let unlisted = claims.hasEmptyEndpoints ? "an empty list (invalid at a server with a domain, otherwise all)" : "all"
        var lines = [
            ("endpoints", claims.endpoints?.names?.joined(separator: ", ") ?? unlisted),
            ("expires", claims.expiry.map(time) ?? "never"),
        ]
        let scope = claims.claimable.scope
        for (name, items) in [("hosts", scope.hosts), ("ports", scope.portTexts)] where !items.isEmpty {
            lines.append((name, items.joined(separator: ", ")))
        }
        if !scope.isEmpty { lines.append(("max_claims", "\(claims.claimable.countMax)")) }
        if let notBefore = claims.notBefore { lines.append(("valid from", time(notBefore))) }
        if let issued = claims.issuedAt { lines.append(("issued", time(issued))) }
        for (name, value) in [("sub", claims.subject), ("jti", claims.id), ("iss", claims.issuer)] {
            if let value { lines.append((name, text(value))) }
        }
        if let audiences = claims.audiences { lines.append(("aud", audiences.map(text).joined(separator: ", "))) }
        for (name, limit) in [
            ("max_tunnels", claims.limits.tunnels), ("max_endpoints", claims.limits.endpoints), ("max_streams", claims.limits.streams),
            ("max_request_rate", claims.limits.requestRate),
        ] {
            if let limit { lines.append((name, "\(limit)")) }
        }
        return lines + [("algorithm", algorithm.rawValue), ("signature", signature)]
    }

    /// Whether the key has signed the token.
    private static func signatureState(
        _ token: [UInt8], _ config: TokenInspectionConfig
    ) throws(CommandFailure) -> (text: String, problem: String?) {
        guard !config.keyFile.isEmpty else { return ("not checked (--key-file)", nil) }
        let text = try read(config.keyFile, "--key-file")
        let key: VerificationKey
        do throws(KeyError) {
            key = isPEM(text) ? try VerificationKey(pem: Array(text.utf8)) : try VerificationKey(secret: Array(text.utf8))
        } catch {
            throw CommandFailure("piko: --key-file: \(config.keyFile): \(error.text)")
        }
        return CompactToken.isSigned(token.span, by: key) ? ("valid", nil) : ("wrong", "it was not signed with this key")
    }
}
