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
    /// Discord's limit, in UTF-16 units.
    private static let textLengthMax = 2_000

    /// `events`: a few of the `counts`.
    static func body(_ kind: Kind, events: [EventDocument], counts: [EventDocument.Kind: Int], domain: String, at time: UnixTime) -> String
    {
        let totals = EventDocument.Kind.allCases.compactMap { kind in counts[kind].map { (word: kind.rawValue, count: $0) } }
        let count = counts.values.reduce(0, +)
        var lines = events.map { inert("\($0.time.text) \($0.subject) \($0.kind.rawValue): \($0.detail)") }
        if count > events.count { lines.append("and \(count - events.count) more; see piko events") }
        let title = totals.map { "\($0.count) \($0.word)" }.joined(separator: ", ")
        let place = domain.isEmpty ? "" : " (\(domain))"
        let summary = "Piko: \(title)\(place)\n```\n\(lines.joined(separator: "\n"))\n```"
        let text = kind == .test ? "Piko: this is a test message\(place)." : summary
        let data = JSONValue(fields: [
            "count": count.json, "counts": .object(totals.map { JSONMember($0.word, $0.count.json) }), "events": events.json,
        ])
        let body = JSONValue(fields: ["type": kind.rawValue.json, "timestamp": DateTime(time).json, "text": text.json, "data": data])
        return body.documentText
    }

    /// The body for `events.format: text`. Messages wait in the standard form, so a change of the setting also applies to them.
    static func textBody(from body: String) -> String {
        var text = JSONValue(document: Array(body.utf8))?.text("text") ?? ""
        if text.utf16.count > textLengthMax {
            let ending = "…\nsee piko events for the rest\n```"
            var room = textLengthMax - ending.utf16.count
            let kept = text.unicodeScalars.prefix { scalar in
                room -= scalar.utf16.count
                return room >= 0
            }
            text = String(kept) + ending
        }
        return JSONValue(fields: ["text": text.json]).documentText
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
