// For whom an owner reference was meant: a route, port, header value or exemption that names an owner (rule 6 of docs/access.md). Does no I/O.

import PikoFeatureSeam
import PikoJSON
import PikoRecords
import PikoServerSettings

extension RecordKind {
    /// The `Recipient` of an applied reference, by `OwnerReference.id`.
    static let recipient = RecordKind("recipient")
}

/// One such setting.
struct OwnerReference: Hashable {
    let owner: OwnerName
    /// A digest, because header values are secrets.
    let id: String

    var key: RecordKey { RecordKey(.recipient, id) }

    static func all(in named: OperatorEndpoints) -> Set<OwnerReference> {
        let references = named.referenceTexts.flatMap { owner, texts in
            texts.map { OwnerReference(owner: owner, id: JSONValue(strings: [owner.user ?? "", owner.tenant ?? "", $0]).revision) }
        }
        return Set(references)
    }
}

/// Who had the name when the reference was made.
enum Recipient: Equatable {
    /// `created` is in seconds since 1970.
    case user(id: String, created: UInt64)
    /// `keys` is a digest. A tenant that returns with the same keys is the same tenant.
    case tenant(id: String, keys: String)
    /// The endpoint was the operator's or a fleet's, unless the node had not heard of its user yet.
    case noUser(since: UInt64)
    /// The next owner may have it.
    case anyone

    init(_ json: JSONValue) {
        let time = UInt64(clamping: json.number("time"))
        if let id = json["user"]?.string {
            self = .user(id: id, created: time)
        } else if let id = json["tenant"]?.string {
            self = .tenant(id: id, keys: json.text("keys"))
        } else {
            self = time > 0 ? .noUser(since: time) : .anyone
        }
    }

    var json: JSONValue {
        switch self {
        case .user(let id, let created): JSONValue(fields: ["user": .string(id), "time": .count(created)])
        case .tenant(let id, let keys): JSONValue(fields: ["tenant": .string(id), "keys": .string(keys)])
        case .noUser(let since): JSONValue(fields: ["time": .count(since)])
        case .anyone: .object([])
        }
    }

    /// Whether the name's present owner is someone else.
    func excludes(_ present: Recipient) -> Bool {
        switch (self, present) {
        case (.user(let meant, _), .user(let id, _)): meant != id
        case (.tenant(let meant, let meantKeys), .tenant(let id, let keys)): meant != id && meantKeys != keys
        case (.noUser(let since), .user(_, let created)): created >= since
        default: false
        }
    }
}
