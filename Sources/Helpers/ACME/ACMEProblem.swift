// Why an order failed, in words that tell the operator what to fix. Pure.

internal import PikoConfig
internal import PikoHelperJobs
internal import PikoJSON
internal import PikoTelemetry

/// The end of an order that brought no certificate.
struct ACMEProblem: Error, Equatable {
    var text: String
    var fault = OrderFault.other
    /// The CA's error type, without its URN prefix.
    var type = ""
    var status = 0
    /// The seconds that the CA wants us to wait.
    var retryAfter: Int64 = 0
    /// Whether the order can't be continued.
    var endsOrder = false

    init(_ text: String, _ fault: OrderFault = .other) {
        self.text = text
        self.fault = fault
    }

    static func nonsense(_ what: String) -> ACMEProblem { ACMEProblem("the CA's answer is not valid ACME: \(what); check acme.directory") }

    /// The CA's words, shortened and without control characters.
    static func quoted(_ text: String) -> String { Diagnosis.plain(String(text.unicodeScalars.prefix(400))) }

    /// From a problem document (RFC 8555 section 6.7). `challenge`: the one that failed, if any.
    init(_ document: JSONValue, status: Int = 0, name: String, challenge: ChallengeKind? = nil, hasHook: Bool = false) {
        let cause = document["subproblems"]?.array?.first ?? document
        let type = String(cause.text("type").split(separator: ":").last ?? "")
        (self.type, self.status) = (type, status)
        let detail = cause.text("detail")
        let said = Self.quoted(!detail.isEmpty ? detail : !type.isEmpty ? type : status > 0 ? "status \(status)" : "no reason given")
        let host = name.hasPrefix("*.") ? String(name.dropFirst(2)) : name
        let advice = Self.advice(type, isOfAccount: challenge == nil) ?? challenge.map { Self.advice(type, host, $0, hasHook: hasHook) }
        text = (challenge.map { "\($0.rawValue) failed: " } ?? "the CA refused: ") + said + (advice.map { "; \($0)" } ?? "")
        if type == "rateLimited" || status == 429 {
            fault = .rateLimit
        } else if type == "accountDoesNotExist" {
            fault = .account
        } else if challenge != nil || type == "caa" {
            fault = .validation
        } else if status >= 500 {
            fault = .unreachable
        }
        endsOrder = fault == .validation || fault == .account
    }

    private static func advice(_ type: String, isOfAccount: Bool) -> String? {
        switch type {
        case "caa": "a CAA record of the domain forbids this CA; add a record that allows it"
        case "rateLimited": "this is the CA's rate limit, and Piko waits for its end"
        case "externalAccountRequired": "set acme.eab.key_id and acme.eab.hmac_key"
        case "unauthorized" where isOfAccount: "if the account is deactivated, remove account.json from acme.storage to get a new one"
        case "invalidContact", "unsupportedContact": "correct acme.email"
        case "rejectedIdentifier", "unsupportedIdentifier": "the CA does not issue for this name; use a domain that you own"
        default: nil
        }
    }

    private static func advice(_ type: String, _ host: String, _ challenge: ChallengeKind, hasHook: Bool) -> String {
        if challenge == .dns {
            return hasHook
                ? "check that acme.dns.hook adds the TXT record _acme-challenge.\(host) and waits until all name servers have it"
                : "point an NS record for _acme-challenge.\(host) at this server, and open port 53 for UDP and TCP"
        }
        let port = challenge == .http ? 80 : 443
        return switch type {
        case "dns": "add an A or AAAA record for \(host) with this server's address"
        case "connection": "open port \(port) to the internet, and check that the A and AAAA records of \(host) point at this server"
        default: "check that the A and AAAA records of \(host) point at this server, and that port \(port) leads to Piko"
        }
    }
}

/// Times in the CA's documents.
enum InternetTime {
    /// Seconds since 1970 from RFC 3339.
    static func seconds(_ text: String) -> Int64? {
        let bytes = Array(text.utf8)
        func number(_ start: Int, _ length: Int, _ range: ClosedRange<Int64>) -> Int64? {
            guard start + length <= bytes.count, bytes[start..<start + length].allSatisfy({ (0x30...0x39).contains($0) }) else {
                return nil
            }
            let value = bytes[start..<start + length].reduce(Int64(0)) { $0 * 10 + Int64($1 - 0x30) }
            return range.contains(value) ? value : nil
        }
        guard let year = number(0, 4, 1970...9999), let month = number(5, 2, 1...12), let day = number(8, 2, 1...31),
            let hour = number(11, 2, 0...23), let minute = number(14, 2, 0...59), let second = number(17, 2, 0...60), bytes.count > 19
        else { return nil }
        var offset: Int64 = 0
        if bytes[bytes.count - 1] | 0x20 != UInt8(ascii: "z") {
            let sign = bytes.count - 6
            guard sign >= 19, "+-".utf8.contains(bytes[sign]), let hours = number(sign + 1, 2, 0...23),
                let minutes = number(sign + 4, 2, 0...59)
            else { return nil }
            offset = (hours * 60 + minutes) * (bytes[sign] == UInt8(ascii: "-") ? -60 : 60)
        }
        // Years that start in March have their leap day last.
        let years: Int64 = month > 2 ? year : year - 1
        let inYear: Int64 = (153 * ((month + 9) % 12) + 2) / 5 + day - 1
        let leapDays: Int64 = years / 4 - years / 100 + years / 400
        let days: Int64 = years * 365 + leapDays + inYear - 719_468
        return days * 86_400 + hour * 3_600 + minute * 60 + second - offset
    }
}
