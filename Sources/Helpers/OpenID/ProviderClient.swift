// Talks to an OpenID Connect provider: discovery, keys, and the exchange of a code. No error message contains a token.

import PikoAuthentication
import PikoBase
import PikoConfig
import PikoHelperJobs
import PikoJSON
import PikoMemory
import PikoReactor
import PikoServerSettings
import PikoText
import PikoTunnels
import PikoWire

/// One provider, whose discovery document has been read.
final class ProviderClient {
    private let job: LoginJob
    private let web: WebClient
    private let deadline: Instant
    private var document = JSONValue.object([])
    private var secrets: [String]

    private var provider: LoginProvider { job.provider }

    /// Reads the provider's `root_cas`.
    static func web(for provider: LoginProvider) throws(CommandFailure) -> WebClient {
        let (path, key) = (provider.rootAuthorities, "the provider's root_cas")
        do throws(SystemError) {
            let roots = path.isEmpty ? [] : try FileContents.read(path, bytesMax: LoginProvider.rootsBytesMax)
            // An empty file must not bring back the system's CAs.
            return WebClient(roots: path.isEmpty ? [] : roots + [0x0a], rootsKey: key, bytesMax: JSONValue.bytesMax)
        } catch {
            throw CommandFailure("\(key): \(error)")
        }
    }

    /// All requests together may take `time`.
    init(_ job: LoginJob, _ web: WebClient, within time: Duration) throws(CommandFailure) {
        self.job = job
        self.web = web
        deadline = SystemClock.now + time
        secrets = [job.provider.clientSecret, job.code, job.verifier]
        let base = provider.issuer.hasSuffix("/") ? String(provider.issuer.dropLast()) : provider.issuer
        document = try json(base + "/.well-known/openid-configuration")
        guard document["issuer"]?.string == provider.issuer else {
            throw CommandFailure("the provider calls itself \"\(ProviderText.shown(document.text("issuer")))\"; set issuer to exactly that")
        }
    }

    /// The job's result.
    func answer() throws(CommandFailure) -> String {
        let claims = job.code.isEmpty ? nil : try redeem()
        let value = if let claims { claims.identity.text } else { try url("authorization_endpoint") }
        var details = claims?.details ?? LoginDetails()
        details.offersGroupsScope = document["scopes_supported"]?.array?.contains(.string("groups")) == true
        return "\(value)\n\(details.text)"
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

    private func redeem() throws(CommandFailure) -> IdentityClaims {
        var form = [
            ("grant_type", "authorization_code"), ("code", job.code), ("redirect_uri", job.callbackURL), ("code_verifier", job.verifier),
        ]
        var fields = ["Content-Type: application/x-www-form-urlencoded"]
        let methods = document["token_endpoint_auth_methods_supported"]?.array ?? [.string("client_secret_basic")]
        if !provider.clientSecret.isEmpty, methods.contains(.string("client_secret_basic")) {
            // RFC 6749 section 2.3.1.
            let pair = "\(PercentText.encode(provider.clientID)):\(PercentText.encode(provider.clientSecret))"
            let credentials = String(decoding: Base64.standard.encode(Array(pair.utf8)), as: UTF8.self)
            secrets.append(credentials)
            fields.append("Authorization: Basic \(credentials)")
        } else {
            form += [("client_id", provider.clientID)] + (provider.clientSecret.isEmpty ? [] : [("client_secret", provider.clientSecret)])
        }
        let answer = try json(try url("token_endpoint"), fields: fields, body: Array(PercentText.query(form).utf8))
        guard let token = answer["id_token"]?.string else { throw CommandFailure("the provider's answer has no ID token") }
        let access = answer.text("access_token")
        secrets += [token, access]
        var claims = try IdentityClaims(try verified(Array(token.utf8)), for: job)
        guard claims.isIncomplete, document["userinfo_endpoint"]?.string != nil, !access.isEmpty,
            access.utf8.allSatisfy({ $0 > 0x20 && $0 < 0x7f })
        else { return claims }
        let userinfo: JSONValue
        do throws(CommandFailure) {
            userinfo = try json(try url("userinfo_endpoint"), fields: ["Authorization: Bearer \(access)"])
        } catch {
            // The worker knows whether the endpoint's rules need the missing claims.
            claims.userinfoFailure = ProviderText.shown(error.message)
            return claims
        }
        try claims.add(userinfo: userinfo)
        return claims
    }

    private func verified(_ token: [UInt8]) throws(CommandFailure) -> JSONValue {
        var policy = TokenPolicy()
        (policy.issuer, policy.audience) = (Array(provider.issuer.utf8), Array(provider.clientID.utf8))
        // An ID token may list all of a visitor's groups, and never travels in a header.
        policy.bytesMax = JSONValue.bytesMax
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
        do throws(RequestFailure) {
            let fields = ["Accept: application/json"] + fields
            answer = try web.send(body == nil ? .get : .post, url, fields: fields, body: body, within: deadline - SystemClock.now)
        } catch {
            throw CommandFailure("\(text): \(error)")
        }
        guard let reason = Self.refusal(in: answer) else { return answer.body }
        throw CommandFailure(
            "\(text): status \(answer.status)" + (reason.isEmpty ? "" : " (\(ProviderText.shown(reason, hiding: secrets)))"))
    }

    /// The provider's own reason, which may be empty. Nil if the answer is a success. Some providers refuse with status 200.
    private static func refusal(in answer: ClientResponse) -> String? {
        let (body, head) = (answer.body, answer.headBytes)
        let value = (try? JSONValue.parse(body.span)) ?? .null
        if !value.text("error").isEmpty {
            return [value.text("error"), value.text("error_description")].filter { !$0.isEmpty }.joined(separator: ": ")
        }
        if answer.status == 200 { return nil }
        // RFC 6750 section 3.
        for field in answer.head.fields where body.isEmpty && equalsIgnoringCase(head.span, field.name, "www-authenticate") {
            return String(decoding: head[field.value], as: UTF8.self)
        }
        // Another 2xx could contain tokens.
        return answer.status < 300 ? "" : String(decoding: body, as: UTF8.self)
    }
}
