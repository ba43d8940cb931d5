// Signed requests to an ACME server (RFC 8555 sections 6 and 7.1 to 7.3): the directory, nonces and the account.

internal import PikoBase
internal import PikoConfig
internal import PikoCrypto
internal import PikoHelperJobs
internal import PikoJSON
internal import PikoMemory
internal import PikoReactor
internal import PikoTelemetry
internal import PikoText
internal import PikoWire

/// A response of the CA.
struct ACMEAnswer {
    let status: Int
    let body: [UInt8]
    private let head: [UInt8]

    init(_ response: ClientResponse) { (status, body, head) = (response.status, response.body, response.headBytes) }

    var json: JSONValue { (try? JSONValue.parse(body.span)) ?? .null }

    /// `name`: in lower case.
    func header(_ name: String) -> String? {
        for line in head.split(whereSeparator: { $0 == 0x0A || $0 == 0x0D }).dropFirst() {
            guard line.prefix(name.utf8.count + 1).map({ $0 | 0x20 }).elementsEqual("\(name):".utf8) else { continue }
            var value = line.dropFirst(name.utf8.count + 1).drop { $0 <= 0x20 }
            while let last = value.last, last <= 0x20 { value.removeLast() }
            return String(decoding: value, as: UTF8.self)
        }
        return nil
    }

    var date: Int64? { header("date").flatMap(HTTPDate.seconds(of:)) }

    /// In seconds, at most a week; 0 if there is none.
    var retryAfter: Int64 {
        guard let text = header("retry-after") else { return 0 }
        let seconds = Int64(text) ?? HTTPDate.seconds(of: text).map { $0 - (date ?? ACMEClient.now) } ?? 0
        return min(max(seconds, 0), 7 * 86_400)
    }
}

/// One account's conversation with the CA.
final class ACMEClient {
    private(set) var directory = JSONValue.null
    /// How many seconds the CA's clock is ahead of ours.
    private(set) var skew: Int64 = 0
    /// The account's URL; empty until it is registered.
    var account: String
    private let job: JSONValue
    private let key: SigningKey
    /// The members are in the order that the thumbprint needs (RFC 7638).
    private let publicKey: JSONValue
    private var secure: TLSContext?
    private var nonce: String?

    private static let requestTime = Duration.seconds(30)
    private static let bytesMax = 262_144
    private static let noncesMax = 20

    static var now: Int64 { Int64(SystemClock.unixNanoseconds / 1_000_000_000) }

    static func encoded(_ bytes: [UInt8]) -> String { String(decoding: Base64.url.encode(bytes), as: UTF8.self) }

    /// Fetches the directory.
    init(_ job: JSONValue) throws(ACMEProblem) {
        self.job = job
        account = job.text("account")
        let pem = Array(job.text("account_key").utf8)
        guard let key = try? SigningKey(pem: pem), key.algorithm == .es256, let point = ACMECrypto.point(of: pem) else {
            throw ACMEProblem("account.json in acme.storage is unreadable or damaged; restore it, or remove it to get a new account")
        }
        self.key = key
        let (x, y) = (Self.encoded(Array(point[..<32])), Self.encoded(Array(point[32...])))
        publicKey = JSONValue(fields: ["crv": .string("P-256"), "kty": .string("EC"), "x": .string(x), "y": .string(y)])
        let answer = try get(job.text("directory"))
        directory = answer.json
        guard directory["newOrder"]?.string != nil else { throw .nonsense("the directory has no newOrder") }
        skew = answer.date.map { $0 - ACMEClient.now } ?? 0
        guard abs(skew) < 86_400 else {
            throw ACMEProblem("this machine's clock differs from the CA's by \(Diagnosis.span(skew.magnitude)); set the clock")
        }
    }

    func authorization(for token: String) -> String {
        "\(token).\(Self.encoded(ACMECrypto.digest(publicKey.documentText)))"
    }

    /// Creates the account, or finds the one that has our key.
    func register() throws(ACMEProblem) {
        let url = directory.text("newAccount")
        var members = [JSONMember("termsOfServiceAgreed", .bool(true))]
        let (email, id) = (job.text("email"), job.text("eab_id"))
        if !email.isEmpty { members.append(JSONMember("contact", .array([.string("mailto:\(email)")]))) }
        if !id.isEmpty {
            let text = Array(job.text("eab_key").utf8)
            guard let secret = Base64.url.decode(text.span), let signer = try? SigningKey(secret: secret) else {
                throw ACMEProblem("acme.eab.hmac_key is not Base64; copy it as the CA shows it")
            }
            let header = JSONValue(fields: ["alg": .string("HS256"), "kid": .string(id), "url": .string(url)])
            members.append(JSONMember("externalAccountBinding", Self.signed(header, publicKey, by: signer)))
        } else if directory["meta"]?["externalAccountRequired"] == .bool(true) {
            throw ACMEProblem("the CA requires an external account binding; set acme.eab.key_id and acme.eab.hmac_key")
        }
        account = try location(of: try post(url, .object(members)))
    }

    func location(of answer: ACMEAnswer) throws(ACMEProblem) -> String {
        guard let url = answer.header("location"), FetchURL(url) != nil else { throw .nonsense("it has no Location header") }
        return url
    }

    func get(_ url: String) throws(ACMEProblem) -> ACMEAnswer { try checked(try send(.get, url)) }

    /// Without a payload, it reads the resource (RFC 8555 section 6.3).
    func post(_ url: String, _ payload: JSONValue? = nil) throws(ACMEProblem) -> ACMEAnswer {
        var attempts = 0
        while true {
            if nonce == nil { _ = try checked(try send(.head, directory.text("newNonce"))) }
            guard let nonce = nonce.take() else { throw .nonsense("it has no nonce") }
            let who = account.isEmpty ? JSONMember("jwk", publicKey) : JSONMember("kid", .string(account))
            let header = [JSONMember("alg", .string("ES256")), who, JSONMember("nonce", .string(nonce)), JSONMember("url", .string(url))]
            attempts += 1
            do throws(ACMEProblem) {
                return try checked(try send(.post, url, body: Self.signed(.object(header), payload, by: key).documentBytes))
            } catch {
                guard error.type == "badNonce", attempts < Self.noncesMax else { throw error }
            }
        }
    }

    private static func signed(_ header: JSONValue, _ payload: JSONValue?, by key: SigningKey) -> JSONValue {
        let (protected, content) = (encoded(header.documentBytes), encoded(payload?.documentBytes ?? []))
        let message = Array("\(protected).\(content)".utf8)
        let signature = encoded(key.signature(of: message.span))
        return JSONValue(fields: ["protected": .string(protected), "payload": .string(content), "signature": .string(signature)])
    }

    private func checked(_ answer: ACMEAnswer) throws(ACMEProblem) -> ACMEAnswer {
        if (200..<300).contains(answer.status) { return answer }
        var problem = ACMEProblem(answer.json, status: answer.status, name: job.text("name"))
        if problem.type.isEmpty, problem.fault == .other { problem.text += "; check acme.directory" }
        problem.retryAfter = answer.retryAfter
        throw problem
    }

    private func trust() throws(ACMEProblem) -> TLSContext {
        let roots = Array(job.text("roots").utf8)
        do {
            return try TLSClientMaterial(trust: roots.isEmpty ? .system : .authorities(roots)).context()
        } catch {
            throw ACMEProblem("acme.root_cas: \(error.description)")
        }
    }

    private func send(_ method: Method, _ text: String, body: [UInt8]? = nil) throws(ACMEProblem) -> ACMEAnswer {
        guard let url = FetchURL(text), url.server.isSecure || job.text("directory").hasPrefix("http://") else {
            throw .nonsense("\"\(ACMEProblem.quoted(text))\" is not an https URL")
        }
        if url.server.isSecure, secure == nil { secure = try trust() }
        let fields = ["User-Agent: piko/\(BuildInfo.version)"] + (body == nil ? [] : ["Content-Type: application/jose+json"])
        let request = ClientRequest(method, url.target, host: url.server.authority, fields: fields, body: body)
        let answer: ACMEAnswer
        do throws(CommandFailure) {
            let questioner = try Questioner(within: Self.requestTime, answerBytesMax: Self.bytesMax)
            answer = ACMEAnswer(try questioner.send(request, to: url.server, secure: url.server.isSecure ? secure : nil))
        } catch {
            let advice = error.message.contains("issuer") || error.message.contains("self-signed") ? "; check acme.root_cas" : ""
            throw ACMEProblem("cannot reach the CA at \(url.server.authority): \(error.message)\(advice)", .unreachable)
        }
        nonce = answer.header("replay-nonce") ?? nonce
        return answer
    }
}
