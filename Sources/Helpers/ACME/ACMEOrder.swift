// `piko acme-order`: takes one order from its start, or from where another process left it, to the certificate (RFC 8555 section 7.4).
// It has no privileges and reads no files of ours. The supervisor stores each step and sets up the challenges.

internal import PikoBase
internal import PikoCrypto
internal import PikoHelperJobs
internal import PikoReactor
internal import PikoTelemetry
internal import PikoJSON
internal import PikoText

/// One run of the helper.
final class ACMEOrder {
    private let supervisor: HelperLine
    private let job: CertificateJob
    private let client: ACMEClient
    /// Leaves time for one last request before the supervisor ends this process.
    private let deadline = SystemClock.now + (ACMEHelper.timeMax - .seconds(35))
    /// How long one step may pause between its retries. It grows with what giving up would lose.
    private var retryBudget = Duration.seconds(1)
    private var hasReachedCA = false
    /// Whether the CA has issued the certificate, even if it then turns out to be unusable.
    private var isIssued = false

    static func run(_ supervisor: HelperLine) -> Int32 {
        guard let job = supervisor.next().flatMap(CertificateJob.init) else { return 1 }
        var order: ACMEOrder?
        let result: OrderMessage
        do throws(ACMEProblem) {
            let made = try ACMEOrder(supervisor, job)
            order = made
            result = try made.work()
        } catch {
            var failure = error.failure
            (failure.isIssued, failure.hasReachedCA) = (order?.isIssued ?? false, order?.hasReachedCA ?? false)
            result = .failed(failure)
        }
        supervisor.tell(result.json)
        return 0
    }

    private init(_ supervisor: HelperLine, _ job: CertificateJob) throws(ACMEProblem) {
        self.supervisor = supervisor
        self.job = job
        client = try ACMEClient(job)
    }

    private func work() throws(ACMEProblem) -> OrderMessage {
        try retrying(client.readDirectory)
        (hasReachedCA, retryBudget) = (true, .seconds(4))
        return job.task == .check ? try renewalWindow() : try obtain()
    }

    // MARK: Requests

    /// Runs one step, and repeats it after a transient error.
    private func retrying<Value>(_ step: () throws(ACMEProblem) -> Value) throws(ACMEProblem) -> Value {
        var retry = StepRetry(budget: retryBudget)
        while true {
            do throws(ACMEProblem) {
                return try step()
            } catch {
                guard let pause = retry.pause(after: error), SystemClock.now + pause < deadline else { throw error }
                supervisor.pause(pause)
            }
        }
    }

    private func post(_ url: String, _ payload: JSONValue? = nil) throws(ACMEProblem) -> ACMEAnswer {
        try retrying { () throws(ACMEProblem) in try client.post(url, payload) }
    }

    /// Reads an order or an authorization.
    private func read(_ url: String) throws(ACMEProblem) -> ACMEAnswer {
        try retrying { () throws(ACMEProblem) -> ACMEAnswer in
            let answer = try client.post(url)
            guard try answer.document()["status"]?.string != nil else { throw .nonsense("it has no status") }
            return answer
        }
    }

    /// For a request that a CA accepts only once. It may have arrived although it failed, so a retry first reads `resource`.
    private func postOnce(
        _ url: String, _ payload: JSONValue, changing resource: String, isNeeded: (JSONValue) -> Bool
    ) throws(ACMEProblem) -> JSONValue {
        var isRetry = false
        return try retrying { () throws(ACMEProblem) -> JSONValue in
            if isRetry {
                let state = try client.post(resource).document()
                if !isNeeded(state) { return state }
            }
            isRetry = true
            return try client.post(url, payload).document()
        }
    }

    private func poll(_ url: String, while states: [String], first: Duration = .milliseconds(100)) throws(ACMEProblem) -> JSONValue {
        var pause = first
        while SystemClock.now + pause < deadline {
            supervisor.pause(pause)
            let answer = try read(url)
            guard states.contains(answer.json.text("status")) else { return answer.json }
            pause = max(min(pause * 2 + .milliseconds(100), .seconds(3)), min(answer.retryAfter, StepRetry.hintMax))
        }
        throw ACMEProblem("the CA has not finished the order yet; Piko will ask again")
    }

    // MARK: Steps

    /// Asks when the certificate should be renewed (RFC 9773).
    private func renewalWindow() throws(ACMEProblem) -> OrderMessage {
        guard let base = client.directory["renewalInfo"]?.string else { return .window(nil, retryAfter: .zero) }
        let answer = try retrying { () throws(ACMEProblem) in try client.get("\(base)\(base.hasSuffix("/") ? "" : "/")\(job.currentID)") }
        guard let window = answer.json["suggestedWindow"], let start = InternetTime.seconds(window.text("start")),
            let end = InternetTime.seconds(window.text("end")), max(start, 1) < end
        else { throw .nonsense("it has no renewal window") }
        return .window(UnixTime(seconds: max(start, 1))..<UnixTime(seconds: end), retryAfter: answer.retryAfter)
    }

    private func obtain() throws(ACMEProblem) -> OrderMessage {
        if client.account.isEmpty {
            try retrying(client.register)
            supervisor.tell(OrderMessage.account(url: client.account).json)
        }
        var url = job.orderURL
        var order: JSONValue
        if url.isEmpty {
            let answer = try place()
            (url, order) = (try client.location(of: answer), answer.json)
            supervisor.tell(OrderMessage.order(url: url).json)
        } else {
            order = try resume(url)
        }
        // The authorization of an invalid order says why it has failed.
        if ["pending", "invalid"].contains(order.text("status")) {
            guard let list = order["authorizations"]?.array, list.count <= 2 else { throw .nonsense("it has no authorization").endingOrder }
            for entry in list { try authorize(entry.string ?? "") }
            order = try poll(url, while: ["pending"], first: .zero)
        }
        if order.text("status") == "ready" {
            guard let request = ACMECrypto.request(for: job.name, key: Array(job.key.utf8)) else {
                throw ACMEProblem("the order's key in acme.storage is damaged").endingOrder
            }
            let payload = JSONValue(fields: ["csr": .string(ACMEClient.encoded(request))])
            order = try postOnce(order.text("finalize"), payload, changing: url) { $0.text("status") == "ready" }
        }
        // Some CAs name the certificate before the order is valid, and others only when they are asked again.
        let isDone = order.text("status") == "valid" ? order["certificate"] != nil : order.text("status") == "invalid"
        if !isDone { order = try poll(url, while: ["processing", "ready"]) }
        guard order.text("status") == "valid" else { throw ACMEProblem(order["error"] ?? .null, about: .order, job).endingOrder }
        isIssued = true
        return try accepted(try post(order.text("certificate")).body)
    }

    private func place() throws(ACMEProblem) -> ACMEAnswer {
        let url = client.directory.text("newOrder")
        let identifiers = JSONMember("identifiers", .array([JSONValue(fields: ["type": .string("dns"), "value": .string(job.name)])]))
        if !job.currentID.isEmpty, client.directory["renewalInfo"] != nil {
            do throws(ACMEProblem) {
                return try post(url, .object([identifiers, JSONMember("replaces", .string(job.currentID))]))
            } catch {
                // The certificate may be another account's, or replaced already.
                guard error.failure.fault == .other && error.status >= 400 || error.status == 409 else { throw error }
            }
        }
        return try post(url, .object([identifiers]))
    }

    private func resume(_ url: String) throws(ACMEProblem) -> JSONValue {
        do throws(ACMEProblem) {
            return try read(url).json
        } catch {
            throw error.failure.fault == .other && !error.isTransient ? error.endingOrder : error
        }
    }

    private func authorize(_ url: String) throws(ACMEProblem) {
        var authorization = try read(url).json
        var used: ChallengeKind?
        if authorization.text("status") == "pending" {
            let (kind, challenge) = try choose(authorization.items("challenges"))
            let token = challenge.text("token")
            guard token.utf8.allSatisfy({ ASCII.isAlphanumeric($0, or: "-_") }), (1...256).contains(token.utf8.count) else {
                throw .nonsense("the challenge has no token").endingOrder
            }
            used = kind
            supervisor.tell(OrderMessage.challenge(kind, answer: client.authorization(for: token)).json)
            // Giving up would withdraw the challenge while the CA may be validating it.
            let usualBudget = retryBudget
            retryBudget = ACMEHelper.timeMax
            defer { retryBudget = usualBudget }
            func isUntouched(_ state: JSONValue) -> Bool {
                state.text("status") == "pending"
                    && !state.items("challenges").contains { $0.text("type") == kind.rawValue && $0.text("status") == "processing" }
            }
            if isUntouched(authorization) { _ = try postOnce(challenge.text("url"), .object([]), changing: url, isNeeded: isUntouched) }
            authorization = try poll(url, while: ["pending", "processing"])
        }
        if authorization.text("status") == "valid" { return }
        let failed = authorization.items("challenges").first { $0["error"] != nil }
        let kind = used ?? failed.flatMap { ChallengeKind(rawValue: $0.text("type")) }
        throw ACMEProblem(failed?["error"] ?? .null, about: kind.map { .challenge($0) } ?? .order, job).endingOrder
    }

    /// The challenge that the CA is validating already, or else the first one that the supervisor listed.
    private func choose(_ offered: [JSONValue]) throws(ACMEProblem) -> (ChallengeKind, JSONValue) {
        let usable = job.challenges.compactMap { kind in offered.first { $0.text("type") == kind.rawValue }.map { (kind, $0) } }
        if let choice = usable.first(where: { $0.1.text("status") == "processing" }) ?? usable.first { return choice }
        let ours = job.challenges.map(\.rawValue).joined(separator: ", ")
        throw ACMEProblem("the CA offers none of the challenges \(ours); add a redirect port or set acme.dns").endingOrder
    }

    /// Checks the chain before it can replace a certificate that works.
    private func accepted(_ chain: [UInt8]) throws(ACMEProblem) -> OrderMessage {
        guard chain.count <= 65_536, let leaf = CertificateFacts.read(chain).first else { throw .nonsense("it has no certificate") }
        guard leaf.names.lowercased().split(whereSeparator: { $0 == "," || $0 == " " }).contains(job.name[...]) else {
            throw .nonsense("the certificate has other names")
        }
        var pem = Array(job.key.utf8) + chain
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
        let life = CertificateLife(notBefore: UnixTime(seconds: leaf.notBefore), notAfter: UnixTime(seconds: leaf.notAfter), id: id ?? "")
        return .issued(chain: String(decoding: chain, as: UTF8.self), life)
    }
}
