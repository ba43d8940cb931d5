// The body and the signature of a message, as Standard Webhooks specifies them. Pure.

import PikoCrypto
import PikoDocuments
import PikoHelperJobs
import PikoJSON
import PikoMemory

enum WebhookMessage {
    enum Kind: String {
        case started = "trouble.started"
        case ended = "trouble.ended"
        case test
    }

    static let listedMax = 10

    /// `events`: a few of the `counts`.
    static func body(_ kind: Kind, events: [EventDocument], counts: [EventDocument.Kind: Int], at time: UnixTime) -> String {
        let totals = EventDocument.Kind.allCases.compactMap { kind in counts[kind].map { (word: kind.rawValue, count: $0) } }
        let count = counts.values.reduce(0, +)
        var lines = events.map { inert("\($0.time.text) \($0.subject) \($0.kind.rawValue): \($0.detail)") }
        if count > events.count { lines.append("and \(count - events.count) more; see piko events") }
        let title = totals.map { "\($0.count) \($0.word)" }.joined(separator: ", ")
        let text = kind == .test ? "Piko: this is a trial message." : "Piko: \(title)\n```\n\(lines.joined(separator: "\n"))\n```"
        let data = JSONValue(fields: [
            "count": count.json, "counts": .object(totals.map { JSONMember($0.word, $0.count.json) }), "events": events.json,
        ])
        let body = JSONValue(fields: ["type": kind.rawValue.json, "timestamp": DateTime(time).json, "text": text.json, "data": data])
        return body.documentText
    }

    /// Customers choose names. In a chat, those must not end the code block, make a link or mention anybody.
    static func inert(_ text: String) -> String {
        var result = ""
        for scalar in text.unicodeScalars {
            switch scalar {
            case "<": result += "‹"
            case ">": result += "›"
            case "@": result += "@\u{200B}"
            case "`": result += "'"
            case "\n", "\r": result += " "
            default: result.unicodeScalars.append(scalar)
            }
        }
        return result
    }

    /// Each attempt has its own time, because receivers refuse old ones.
    static func fields(id: String, body: String, key: [UInt8], at time: UnixTime) -> [String] {
        let signed = Array("\(id).\(time.seconds).\(body)".utf8)
        let code = Base64.standard.encode(MessageAuthentication(key: key).code(for: signed.span))
        return [
            "Content-Type: application/json", "webhook-id: \(id)", "webhook-timestamp: \(time.seconds)",
            "webhook-signature: v1,\(String(decoding: code, as: UTF8.self))",
        ]
    }
}
