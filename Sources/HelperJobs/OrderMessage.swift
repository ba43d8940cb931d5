// What `piko acme-order` sends to the supervisor. The two may be of different releases, so the JSON names stay.

package import PikoJSON

/// A step that the supervisor confirms, or the result.
package enum OrderMessage: Equatable, Sendable {
    case account(url: String)
    case order(url: String)
    /// `answer` is the key authorization.
    case challenge(ChallengeKind, answer: String)
    case issued(chain: String, CertificateLife)
    /// Nil if the CA names no time to renew.
    case window(Range<UnixTime>?, retryAfter: Duration)
    case failed(OrderFailure)

    package init?(_ json: JSONValue) {
        let retryAfter = min(Duration.seconds(json.number("retry_after")), .days(7))
        if let text = json["error"]?.string {
            var failure = OrderFailure(text, OrderFault(rawValue: json.text("fault")) ?? .other, retryAfter: retryAfter)
            failure.cause = OrderCause(rawValue: json.text("cause")) ?? failure.cause
            (failure.endsOrder, failure.isIssued) = (json["ends_order"] == .bool(true), json["issued"] == .bool(true))
            failure.hasReachedCA = json["reached"] == .bool(true)
            self = .failed(failure)
        } else if let kind = ChallengeKind(rawValue: json.text("challenge")), let answer = json["answer"]?.string {
            self = .challenge(kind, answer: answer)
        } else if let url = json["account"]?.string {
            self = .account(url: url)
        } else if let url = json["order"]?.string {
            self = .order(url: url)
        } else if let chain = json["chain"]?.string {
            self = .issued(chain: chain, CertificateLife(json))
        } else if json["start"] != nil {
            let (start, end) = (json.time("start"), json.time("end"))
            self = .window(start > .zero && start < end ? start..<end : nil, retryAfter: retryAfter)
        } else {
            return nil
        }
    }

    package var json: JSONValue {
        switch self {
        case .account(let url): JSONValue(fields: ["account": .string(url)])
        case .order(let url): JSONValue(fields: ["order": .string(url)])
        case .challenge(let kind, let answer): JSONValue(fields: ["challenge": .string(kind.rawValue), "answer": .string(answer)])
        case .issued(let chain, let life): life.json.updating([JSONMember("chain", .string(chain))])
        case .window(let window, let retryAfter):
            JSONValue(fields: [
                "start": (window?.lowerBound ?? .zero).json, "end": window?.upperBound.json,
                "retry_after": .integer(retryAfter.components.seconds),
            ])
        case .failed(let failure):
            JSONValue(fields: [
                "error": .string(failure.text), "fault": .string(failure.fault.rawValue), "cause": .string(failure.cause.rawValue),
                "retry_after": .integer(failure.retryAfter.components.seconds), "ends_order": .bool(failure.endsOrder),
                "issued": .bool(failure.isIssued), "reached": .bool(failure.hasReachedCA),
            ])
        }
    }
}

/// The facts about a certificate that decide its renewal.
package struct CertificateLife: Equatable, Sendable {
    package var notBefore: UnixTime
    package var notAfter: UnixTime
    /// Its name in RFC 9773; empty if it has none.
    package var id: String
    /// The CA that issued it.
    package var directory: String

    package init(notBefore: UnixTime, notAfter: UnixTime, id: String = "", directory: String = "") {
        (self.notBefore, self.notAfter, self.id, self.directory) = (notBefore, notAfter, id, directory)
    }

    package init(_ json: JSONValue) {
        self.init(notBefore: json.time("not_before"), notAfter: json.time("not_after"), id: json.text("id"))
        directory = json.text("directory")
    }

    package var length: Duration { max(notAfter - notBefore, .seconds(1)) }

    /// This is also the first line of a stored certificate.
    package var json: JSONValue {
        JSONValue(fields: [
            "format": .integer(1), "not_before": notBefore.json, "not_after": notAfter.json, "id": .string(id),
            "directory": .string(directory),
        ])
    }
}
