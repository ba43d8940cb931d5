// Why a step of an order failed, in words that tell the operator what to fix. Pure.

internal import PikoHelperJobs
internal import PikoJSON
internal import PikoTelemetry
internal import PikoText

/// A failure, with the details that only the helper needs.
struct ACMEProblem: Error, Equatable {
    /// What the CA has refused.
    enum Subject: Equatable {
        case newAccount
        case order
        case challenge(ChallengeKind)
    }

    var failure: OrderFailure
    /// The CA's error type, without its URN prefix.
    var type = ""
    var status = 0
    /// Whether the same request may succeed in a moment.
    var isTransient = false

    init(_ text: String, _ fault: OrderFault = .other) { failure = OrderFailure(text, fault) }

    static func nonsense(_ what: String) -> ACMEProblem { ACMEProblem("the CA's answer is not valid ACME: \(what); check acme.directory") }

    /// The same problem, for an order that can't be continued.
    var endingOrder: ACMEProblem {
        var problem = self
        problem.failure.endsOrder = true
        return problem
    }

    /// The CA's words, shortened and without control characters. Links stay whole, because one may be the only way to end a pause.
    static func quoted(_ text: String) -> String {
        var (room, linkRoom) = (400, 8_192)
        var words: [String] = []
        for word in text.split(whereSeparator: \.isWhitespace) {
            if word.drop(while: { !$0.isLetter }).hasPrefix("https://"), word.utf8.count <= linkRoom {
                linkRoom -= word.utf8.count
                words.append(String(word))
            } else if room > 0 {
                words.append(String(word.unicodeScalars.prefix(room)))
                room -= word.unicodeScalars.count + 1
            }
        }
        return Diagnosis.plain(words.joined(separator: " "))
    }

    /// From a problem document (RFC 8555 section 6.7).
    init(_ document: JSONValue, status: Int = 0, retryAfter: Duration = .zero, about subject: Subject, _ job: CertificateJob) {
        let source = document["subproblems"]?.array?.first ?? document
        let type = String(source.text("type").split(separator: ":").last ?? "")
        let detail = source.text("detail")
        var said = Self.quoted(!detail.isEmpty ? detail : !type.isEmpty ? type : status > 0 ? "status \(status)" : "no reason given")
        // A terminal would take the semicolon for a part of the link.
        if said.split(separator: " ").last?.hasPrefix("https://") == true { said += " " }
        let challenge: ChallengeKind? = if case .challenge(let kind) = subject { kind } else { nil }
        let isBusy = status >= 500 || status == 408 || status == 409 && type != "alreadyReplaced"
        let fault: OrderFault =
            switch type {
            case _ where type == "rateLimited" || status == 429: .rateLimit
            case "accountDoesNotExist": .account
            case _ where challenge != nil || type == "caa": .validation
            default: isBusy ? .unreachable : .other
            }
        (self.type, self.status, isTransient) = (type, status, isBusy || status == 429)
        failure = OrderFailure((challenge.map { "\($0.rawValue) failed: " } ?? "the CA refused: ") + said, fault, retryAfter: retryAfter)
        guard let (cause, advice) = explain(subject, job) else { return }
        failure.cause = cause
        failure.text += "; \(advice)"
    }

    private func explain(_ subject: Subject, _ job: CertificateJob) -> (OrderCause, String)? {
        switch (type, subject) {
        case _ where failure.fault == .unreachable: return nil
        case _ where failure.fault == .rateLimit:
            if failure.retryAfter > .zero { return (.rateLimit, "this is the CA's rate limit, and Piko waits for its end") }
            return (.rateLimit, "the CA names no end of this rate limit; do what it says, then run piko server certificates --retry")
        case ("serverInternal", _): return (.authority, "the fault is the CA's, and Piko tries again")
        case ("caa", _): return (.caa, "a CAA record of the domain forbids this CA; add a record that allows it")
        case ("rejectedIdentifier", _), ("unsupportedIdentifier", _):
            return (.refusedName, "the CA does not issue for this name; use a domain that you own")
        case (_, .newAccount) where !job.bindingID.isEmpty:
            let email = job.email.isEmpty ? "set" : "check"
            return (.other, "\(email) acme.email, and get a new key for acme.eab, because some CAs accept each key only once")
        case ("externalAccountRequired", _): return (.other, "set acme.eab.key_id and acme.eab.hmac_key")
        case ("invalidContact", _), ("unsupportedContact", _): return (.other, "correct acme.email")
        case (_, .challenge(let kind)): return explain(kind, job)
        case ("unauthorized", _): return (.other, "if the account is deactivated, run piko server certificates --new-account")
        case ("", _) where status > 0: return (.other, "check acme.directory")
        case (_, .newAccount) where job.email.isEmpty: return (.other, "some CAs need acme.email")
        default: return nil
        }
    }

    private func explain(_ challenge: ChallengeKind, _ job: CertificateJob) -> (OrderCause, String) {
        let host = Wildcard.base(of: job.name)
        let port = challenge == .http ? 80 : 443
        let records = "check that the A and AAAA records of \(host) point at this server"
        return switch (challenge, type) {
        case (.dns, _) where job.hasHook:
            (.other, "check that acme.dns.hook adds the TXT record _acme-challenge.\(host) and waits until all name servers have it")
        case (.dns, _): (.dns, "point an NS record for _acme-challenge.\(host) at this server, and open port 53 for UDP and TCP")
        case (_, "dns"): (.dns, "add an A or AAAA record for \(host) with this server's address")
        case (_, "connection"): (.port, "open port \(port) to the internet, and \(records)")
        default: (.dns, "\(records), and that port \(port) leads to Piko; a CDN must pass /.well-known/acme-challenge/ to port 80")
        }
    }
}
