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
internal import PikoTunnels
internal import PikoWire

/// A response of the CA.
struct ACMEAnswer {
    let status: Int
    let body: [UInt8]
    private let head: [UInt8]

    init(_ response: ClientResponse) { (status, body, head) = (response.status, response.body, response.headBytes) }

    var json: JSONValue { (try? JSONValue.parse(body.span)) ?? .null }

    /// Throws if something else has answered in the CA's place, such as a maintenance page.
    func document() throws(ACMEProblem) -> JSONValue {
        if case .object(let members) = json { return .object(members) }
        var problem = ACMEProblem.nonsense("it is not JSON")
        problem.isTransient = true
        throw problem
    }

    /// `name`: in lower case.
    func header(_ name: String) -> String? {
        for line in head.split(whereSeparator: { $0 == 0x0A || $0 == 0x0D }).dropFirst() {
            guard ASCII.lowercased(line.prefix(name.utf8.count + 1)).elementsEqual("\(name):".utf8) else { continue }
            var value = line.dropFirst(name.utf8.count + 1).drop { $0 <= 0x20 }
            while let last = value.last, last <= 0x20 { value.removeLast() }
            return String(decoding: value, as: UTF8.self)
        }
        return nil
    }

    var date: Int64? { header("date").flatMap(HTTPDate.seconds(of:)) }

    /// At most a week; zero if there is none.
    var retryAfter: Duration {
        guard let text = header("retry-after") else { return .zero }
        let seconds = Int64(text) ?? HTTPDate.seconds(of: text).map { $0 - (date ?? ACMEClient.now) } ?? 0
        return .seconds(min(max(seconds, 0), 7 * 86_400))
    }
}

/// One account's conversation with the CA.
final class ACMEClient {
    private(set) var directory = JSONValue.null
    /// How many seconds the CA's clock is ahead of ours.
    private(set) var skew: Int64 = 0
    /// The account's URL; empty until it is registered.
    var account: String
    private let job: CertificateJob
    private let key: SigningKey
    /// The members are in the order that the thumbprint needs (RFC 7638).
    private let publicKey: JSONValue
    private let web: WebClient
    private var nonce: String?

    private static let requestTime = Duration.seconds(30)
    private static let noncesMax = 20

    static var now: Int64 { Int64(SystemClock.unixNanoseconds / 1_000_000_000) }

    static func encoded(_ bytes: [UInt8]) -> String { String(decoding: Base64.url.encode(bytes), as: UTF8.self) }

    init(_ job: CertificateJob) throws(ACMEProblem) {
        self.job = job
        web = WebClient(roots: Array(job.roots.utf8), rootsKey: "acme.root_cas")
        account = job.accountURL
        let pem = Array(job.accountKey.utf8)
        guard let key = try? SigningKey(pem: pem), key.algorithm == .es256, let point = ACMECrypto.point(of: pem) else {
            throw ACMEProblem("account.json in acme.storage is damaged; restore it, or run piko server certificates --new-account")
        }
        self.key = key
        let (x, y) = (Self.encoded(Array(point[..<32])), Self.encoded(Array(point[32...])))
        publicKey = JSONValue(fields: ["crv": .string("P-256"), "kty": .string("EC"), "x": .string(x), "y": .string(y)])
    }

    func readDirectory() throws(ACMEProblem) {
        let answer = try get(job.directory)
        directory = answer.json
        guard directory["newOrder"]?.string != nil else { throw .nonsense("the directory has no newOrder") }
        skew = answer.date.map { $0 - ACMEClient.now } ?? 0
        guard abs(skew) < 86_400 else {
            throw ACMEProblem("this machine's clock differs from the CA's by \(Diagnosis.span(skew.magnitude)); set the clock")
        }
    }

    func authorization(for token: String) -> String {
        "\(token).\(Self.encoded(SHA256.hash(publicKey.documentText)))"
    }

    /// Creates the account, or finds the one that has our key.
    func register() throws(ACMEProblem) {
        let url = directory.text("newAccount")
        var members = [JSONMember("termsOfServiceAgreed", .bool(true))]
        let (email, id) = (job.email, job.bindingID)
        if !email.isEmpty { members.append(JSONMember("contact", .array([.string("mailto:\(email)")]))) }
        if !id.isEmpty {
            guard !email.isEmpty || directory["meta"]?["caaIdentities"]?.allStrings.contains("pki.goog") != true else {
                throw ACMEProblem("set acme.email; without it, this CA would refuse the account and void the key in acme.eab")
            }
            let text = Array(job.bindingKey.utf8)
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
        let isRegistering = account.isEmpty && job.task == .order && directory != .null
        throw ACMEProblem(
            answer.json, status: answer.status, retryAfter: answer.retryAfter, about: isRegistering ? .newAccount : .order, job)
    }

    private func send(_ method: Method, _ text: String, body: [UInt8]? = nil) throws(ACMEProblem) -> ACMEAnswer {
        guard let url = FetchURL(text), url.server.isSecure || job.directory.hasPrefix("http://") else {
            throw .nonsense("\"\(ACMEProblem.quoted(text))\" is not an https URL")
        }
        let fields = body == nil ? [] : ["Content-Type: application/jose+json"]
        let answer: ACMEAnswer
        do throws(RequestFailure) {
            answer = ACMEAnswer(try web.send(method, url, fields: fields, body: body, within: Self.requestTime))
        } catch {
            var problem = ACMEProblem("cannot reach the CA at \(url.server.authority): \(error.description)", .unreachable)
            problem.isTransient = error.isTransient
            throw problem
        }
        nonce = answer.header("replay-nonce") ?? nonce
        return answer
    }
}
