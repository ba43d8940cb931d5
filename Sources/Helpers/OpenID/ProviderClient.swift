// Talks to an OpenID Connect provider: discovery, keys, and the exchange of a code. Redirects are not followed. No error message contains
// a token.

internal import PikoAuthentication
internal import PikoBase
internal import PikoConfig
internal import PikoCrypto
internal import PikoHelperJobs
internal import PikoJSON
internal import PikoMemory
internal import PikoReactor
internal import PikoServerSettings
internal import PikoTelemetry
internal import PikoText
internal import PikoWire

/// One provider, whose discovery document has been read.
struct ProviderClient {
    private let provider: LoginProvider
    private let questioner: Questioner
    private var document = JSONValue.object([])

    /// All requests together may take `time`.
    init(_ provider: LoginProvider, within time: Duration) throws(CommandFailure) {
        self.provider = provider
        questioner = try Questioner(within: time, answerBytesMax: KeySetHelper.bytesMax)
        let base = provider.issuer.hasSuffix("/") ? String(provider.issuer.dropLast()) : provider.issuer
        document = try json(base + "/.well-known/openid-configuration")
        guard document["issuer"]?.string == provider.issuer else {
            throw CommandFailure("the provider calls itself \"\(Self.shown(document["issuer"]))\"; set issuer to exactly that")
        }
    }

    /// A URL of the discovery document.
    func url(_ name: String) throws(CommandFailure) -> String {
        guard let url = document[name]?.string, LoginProvider.isSafe(url) else {
            throw CommandFailure("the provider's discovery document has no https URL in \(name)")
        }
        return url
    }

    func keys() throws(CommandFailure) -> TokenKeys {
        let bytes = try fetch(try url("jwks_uri"))
        guard let document = try? KeyDocument(bytes.span, from: .network) else {
            throw CommandFailure("the provider's jwks_uri has no key that can be used")
        }
        var keys = TokenKeys()
        keys.add(document)
        return keys
    }

    /// Exchanges the job's code for an identity.
    func redeem(_ job: LoginHelper) throws(CommandFailure) -> LoginIdentity {
        var form = [
            ("grant_type", "authorization_code"), ("code", job.code), ("redirect_uri", job.callbackURL), ("code_verifier", job.verifier),
        ]
        var fields = ["Content-Type: application/x-www-form-urlencoded"]
        let methods = document["token_endpoint_auth_methods_supported"]?.array ?? [.string("client_secret_basic")]
        if !provider.clientSecret.isEmpty, methods.contains(.string("client_secret_basic")) {
            // RFC 6749 section 2.3.1.
            let pair = "\(PercentText.encode(provider.clientID)):\(PercentText.encode(provider.clientSecret))"
            fields.append("Authorization: Basic \(String(decoding: Base64.standard.encode(Array(pair.utf8)), as: UTF8.self))")
        } else {
            form += [("client_id", provider.clientID)] + (provider.clientSecret.isEmpty ? [] : [("client_secret", provider.clientSecret)])
        }
        let answer = try json(try url("token_endpoint"), fields: fields, body: Array(PercentText.query(form).utf8))
        guard let token = answer["id_token"]?.string else { throw CommandFailure("the provider's answer has no ID token") }
        var claims = try IdentityClaims(try verified(Array(token.utf8)), for: job)
        // Without userinfo the visitor has fewer claims, and so fewer rights.
        if claims.isIncomplete, let access = answer["access_token"]?.string, access.utf8.allSatisfy({ $0 > 0x20 && $0 < 0x7f }),
            let more = try? json(try url("userinfo_endpoint"), fields: ["Authorization: Bearer \(access)"])
        {
            try claims.add(userinfo: more)
        }
        return claims.identity
    }

    private func verified(_ token: [UInt8]) throws(CommandFailure) -> JSONValue {
        var policy = TokenPolicy()
        (policy.issuer, policy.audience) = (Array(provider.issuer.utf8), Array(provider.clientID.utf8))
        let verifier = TokenVerifier(keys: try keys(), policy: policy)
        do throws(AuthenticationError) {
            _ = try verifier.verify(token.span, now: SystemClock.unixNanoseconds / 1_000_000_000)
        } catch {
            throw CommandFailure("the ID token is refused: \(error.cause.text)")
        }
        let payload = Array(token.split(separator: UInt8(ascii: "."))[1])
        guard let bytes = Base64.url.decode(payload.span), let claims = try? JSONValue.parse(bytes.span) else {
            throw CommandFailure("the ID token is malformed")
        }
        return claims
    }

    private func json(_ url: String, fields: [String] = [], body: [UInt8]? = nil) throws(CommandFailure) -> JSONValue {
        let bytes = try fetch(url, fields: fields, body: body)
        guard let value = try? JSONValue.parse(bytes.span), case .object = value else {
            throw CommandFailure("\(url): the answer is not JSON")
        }
        return value
    }

    private func fetch(_ text: String, fields: [String] = [], body: [UInt8]? = nil) throws(CommandFailure) -> [UInt8] {
        guard let url = FetchURL(text) else { throw CommandFailure("\(text): is not an http or https URL") }
        let answer: ClientResponse
        do {
            let secure = url.server.isSecure ? try TLSClientMaterial(trust: .system).context() : nil
            let fields = ["User-Agent: piko/\(BuildInfo.version)", "Accept: application/json"] + fields
            let request = ClientRequest(body == nil ? .get : .post, url.target, host: url.server.authority, fields: fields, body: body)
            answer = try questioner.send(request, to: url.server, secure: secure)
        } catch {
            throw CommandFailure("\(text): \((error as? CommandFailure)?.message ?? "\(error)")")
        }
        guard answer.status != 200 else { return answer.body }
        let bytes = answer.body
        let code = (try? JSONValue.parse(bytes.span))?["error"].map { " (\(Self.shown($0)))" } ?? ""
        throw CommandFailure("\(text): status \(answer.status)\(code)")
    }

    private static func shown(_ value: JSONValue?) -> String {
        PercentText.encode(String((value?.string ?? "").prefix(200)), keeping: ":/{} ")
    }
}
