// `piko acme-order`: takes one order from its start, or from where another process left it, to the certificate (RFC 8555 section 7.4).
// It has no privileges and reads no files of ours. The supervisor stores each step and sets up the challenges.

internal import PikoBase
internal import PikoConfig
internal import PikoCrypto
internal import PikoHelperJobs
internal import PikoJSON
internal import PikoReactor
internal import PikoTelemetry
internal import PikoText

/// One run of the helper.
final class ACMEOrder {
    private let supervisor: HelperLine
    private let job: JSONValue
    private let client: ACMEClient
    private let name: String
    /// Whether the CA has issued the certificate, even if it then turns out to be unusable.
    private var isIssued = false

    /// The time for the CA to validate a challenge, and again to issue.
    private static let patience = Duration.seconds(90)

    static func run(_ supervisor: HelperLine) -> Int32 {
        guard let job = supervisor.next() else { return 1 }
        var order: ACMEOrder?
        let result: JSONValue
        do throws(ACMEProblem) {
            let made = try ACMEOrder(supervisor, job)
            order = made
            result = job["check"] == .bool(true) ? try made.renewalWindow() : try made.obtain()
        } catch {
            result = JSONValue(fields: [
                "error": .string(error.text), "fault": .string(error.fault.rawValue), "retry_after": .integer(error.retryAfter),
                "ends_order": .bool(error.endsOrder), "issued": .bool(order?.isIssued ?? false), "reached": .bool(order != nil),
            ])
        }
        supervisor.tell(result)
        return 0
    }

    private init(_ supervisor: HelperLine, _ job: JSONValue) throws(ACMEProblem) {
        self.supervisor = supervisor
        self.job = job
        name = job.text("name")
        client = try ACMEClient(job)
    }

    /// Asks when the certificate should be renewed (RFC 9773). The window is empty if the CA does not say.
    private func renewalWindow() throws(ACMEProblem) -> JSONValue {
        guard let base = client.directory["renewalInfo"]?.string else { return JSONValue(fields: ["start": .integer(0)]) }
        let answer = try client.get("\(base)\(base.hasSuffix("/") ? "" : "/")\(job.text("current"))")
        guard let window = answer.json["suggestedWindow"], let start = InternetTime.seconds(window.text("start")),
            let end = InternetTime.seconds(window.text("end")), start < end
        else { throw .nonsense("it has no renewal window") }
        return JSONValue(fields: ["start": .integer(max(start, 1)), "end": .integer(end), "retry_after": .integer(answer.retryAfter)])
    }

    private func obtain() throws(ACMEProblem) -> JSONValue {
        if client.account.isEmpty {
            try client.register()
            supervisor.tell(JSONValue(fields: ["account": .string(client.account)]))
        }
        var url = job.text("order")
        var order: JSONValue
        if url.isEmpty {
            let answer = try place()
            (url, order) = (try client.location(of: answer), answer.json)
            supervisor.tell(JSONValue(fields: ["order": .string(url)]))
        } else {
            order = try resume(url)
        }
        // The authorization of an invalid order says why it has failed.
        if ["pending", "invalid"].contains(order.text("status")) {
            guard let list = order["authorizations"]?.array, list.count <= 2 else { throw ending(.nonsense("it has no authorization")) }
            for entry in list { try authorize(entry.string ?? "") }
            order = try poll(url, while: ["pending"], first: .zero)
        }
        if order.text("status") == "ready" {
            guard let request = ACMECrypto.request(for: name, key: Array(job.text("key").utf8)) else {
                throw ending(ACMEProblem("the order's key in acme.storage is damaged"))
            }
            order = try client.post(order.text("finalize"), JSONValue(fields: ["csr": .string(ACMEClient.encoded(request))])).json
        }
        // Some CAs name the certificate before the order is valid, and others only when they are asked again.
        let isDone = order.text("status") == "valid" ? order["certificate"] != nil : order.text("status") == "invalid"
        if !isDone { order = try poll(url, while: ["processing", "ready"]) }
        guard order.text("status") == "valid" else { throw ending(ACMEProblem(order["error"] ?? .null, name: name)) }
        isIssued = true
        return try accepted(try client.post(order.text("certificate")).body)
    }

    private func ending(_ problem: ACMEProblem) -> ACMEProblem {
        var problem = problem
        problem.endsOrder = true
        return problem
    }

    private func place() throws(ACMEProblem) -> ACMEAnswer {
        let url = client.directory.text("newOrder")
        let identifiers = JSONMember("identifiers", .array([JSONValue(fields: ["type": .string("dns"), "value": .string(name)])]))
        let current = job.text("current")
        if !current.isEmpty, client.directory["renewalInfo"] != nil {
            do throws(ACMEProblem) {
                return try client.post(url, .object([identifiers, JSONMember("replaces", .string(current))]))
            } catch {
                // The certificate may be another account's, or replaced already.
                guard error.fault == .other, error.status >= 400 else { throw error }
            }
        }
        return try client.post(url, .object([identifiers]))
    }

    private func resume(_ url: String) throws(ACMEProblem) -> JSONValue {
        do throws(ACMEProblem) {
            return try client.post(url).json
        } catch {
            throw error.fault == .other ? ending(error) : error
        }
    }

    private func authorize(_ url: String) throws(ACMEProblem) {
        var authorization = try client.post(url).json
        var used: ChallengeKind?
        if authorization.text("status") == "pending" {
            let (kind, challenge) = try choose(authorization["challenges"]?.array ?? [])
            let token = challenge.text("token")
            let isPlain = token.allSatisfy { $0.isASCII && ($0.isLetter || $0.isNumber || $0 == "-" || $0 == "_") }
            guard isPlain, (1...256).contains(token.utf8.count) else { throw ending(.nonsense("the challenge has no token")) }
            used = kind
            supervisor.tell(JSONValue(fields: ["challenge": .string(kind.rawValue), "answer": .string(client.authorization(for: token))]))
            if challenge.text("status") != "processing" { _ = try client.post(challenge.text("url"), .object([])) }
            authorization = try poll(url, while: ["pending", "processing"])
        }
        if authorization.text("status") == "valid" { return }
        let failed = authorization["challenges"]?.array?.first { $0["error"] != nil }
        let kind = used ?? failed.flatMap { ChallengeKind(rawValue: $0.text("type")) }
        throw ending(ACMEProblem(failed?["error"] ?? .null, name: name, challenge: kind, hasHook: job["hook"] == .bool(true)))
    }

    /// The challenge that the CA is validating already, or else the first one that the supervisor listed.
    private func choose(_ offered: [JSONValue]) throws(ACMEProblem) -> (ChallengeKind, JSONValue) {
        let kinds = (job["challenges"]?.array ?? []).compactMap { $0.string.flatMap(ChallengeKind.init) }
        let usable = kinds.compactMap { kind in offered.first { $0.text("type") == kind.rawValue }.map { (kind, $0) } }
        if let choice = usable.first(where: { $0.1.text("status") == "processing" }) ?? usable.first { return choice }
        let ours = kinds.map(\.rawValue).joined(separator: ", ")
        throw ending(ACMEProblem("the CA offers none of the challenges \(ours); add a redirect port or set acme.dns"))
    }

    private func poll(_ url: String, while states: [String], first: Duration = .milliseconds(100)) throws(ACMEProblem) -> JSONValue {
        let deadline = SystemClock.now + Self.patience
        var pause = first
        while true {
            supervisor.pause(pause)
            let answer = try client.post(url)
            guard let state = answer.json["status"]?.string else { throw .nonsense("it has no status") }
            guard states.contains(state) else { return answer.json }
            pause = max(min(pause * 2 + .milliseconds(100), .seconds(3)), .seconds(answer.retryAfter))
            guard SystemClock.now + pause < deadline else {
                var problem = ACMEProblem("the CA has not finished the order yet; Piko will ask again")
                problem.retryAfter = answer.retryAfter
                throw problem
            }
        }
    }

    /// Checks the chain before it can replace a certificate that works.
    private func accepted(_ chain: [UInt8]) throws(ACMEProblem) -> JSONValue {
        guard chain.count <= 65_536, let leaf = CertificateFacts.read(chain).first else { throw .nonsense("it has no certificate") }
        guard leaf.names.lowercased().pieces(between: ", ").contains(name[...]) else { throw .nonsense("the certificate has other names") }
        var pem = Array(job.text("key").utf8) + chain
        do {
            _ = try ACMECrypto.context(SecretBytes(taking: &pem), name: "check")
        } catch {
            throw .nonsense("the certificate can't be used: \(error.description)")
        }
        let now = ACMEClient.now
        guard leaf.notBefore <= now + client.skew + 60, leaf.notAfter > max(now, leaf.notBefore) else {
            throw ACMEProblem("the new certificate is not valid at \(Timestamp.text(unixSeconds: UInt64(now))); check this machine's clock")
        }
        let id = ACMECrypto.identity(of: chain).map { "\(ACMEClient.encoded($0.issuer)).\(ACMEClient.encoded($0.serial))" }
        return JSONValue(fields: [
            "chain": .string(String(decoding: chain, as: UTF8.self)), "not_before": .integer(leaf.notBefore),
            "not_after": .integer(leaf.notAfter), "id": .string(id ?? ""),
        ])
    }
}
