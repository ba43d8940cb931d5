// What a name in a question about the history stands for, and the times that such a question takes.

import PikoHelperJobs
import PikoText

/// The one meaning that the asked node has found for a name.
package struct HistorySubject: Document {
    package enum Kind: String, FieldWord, Sendable {
        case tenant, user, device, text
    }

    package var kind = Kind.text
    package var name = ""
    package var isKnown = true
    package var ownedSince: DateTime?
    package var hasEarlier = false
    package var isBeforeOwner = false

    package init() {}

    package mutating func map(_ fields: inout Fields) {
        fields.map("kind", &kind, "The first that has the name. text finds endpoints, fleets, nodes, holders and former owners.")
        fields.map("name", &name, "The tenant's, user's or device's own name, or the text.")
        fields.map("known", &isKnown, "False if neither a record nor the history has the name. Only the first page tells.")
        fields.map("owned_since", &ownedSince, "Set if the list starts here, because the name's present owner was created then.")
        fields.map("has_earlier", &hasEarlier, "Whether until=owned_since would list something. Only the first page tells.")
        fields.map("before_owner", &isBeforeOwner, "Whether the period ends before the name's present owner was created.")
    }
}

extension DateTime {
    /// Reads RFC 3339, or a date with or without a time of day. Without a zone, that is in UTC.
    package init?(dateOrTime text: String) {
        let template = Array("0000-00-00T00:00:00".utf8)
        var bytes = Array(text.utf8)
        if bytes.count == "2026-11-22".count || bytes.count == "2026-11-22T02:11".count { bytes += template[bytes.count...] }
        if bytes.count == template.count { bytes.append(UInt8(ascii: "Z")) }
        let hasForm = zip(bytes, template).allSatisfy { byte, wanted in
            wanted == UInt8(ascii: "T") ? "Tt ".utf8.contains(byte) : ASCII.isDigit(wanted) || byte == wanted
        }
        guard hasForm, let seconds = InternetTime.seconds(String(decoding: bytes, as: UTF8.self)) else { return nil }
        self.init(UnixTime(seconds: seconds))
    }
}
