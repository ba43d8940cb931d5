// Divides the room for events among their owners. Pure.

import PikoControl
import PikoNodeState
import PikoServerSettings

/// A share is named after its user or fleet, or after its tenant with a slash. No owner's name starts with "!".
/// A visit's share goes on with a space and the visitor: "acme/ token nightshift". Refusals have the owner "*", so they are one group.
enum EventShare {
    struct Parts {
        let owner: String
        /// These two are empty unless it is the share of a visit.
        let kind: String
        let name: String

        var isUser: Bool { kind == "user" }

        /// A token without a holder is named by its ID, and a backend may make one for each request.
        var isHolderless: Bool { kind == "token" && name.utf8.first == UInt8(ascii: "#") }

        /// The same for all holderless tokens, so that they count as one visitor.
        var person: String { isHolderless ? "#*" : name }

        /// Groups get equal room. A tenant can invent holders and addresses, so its tokens are one group, and its logins another.
        /// Its holderless tokens are a third.
        var group: String {
            if kind.isEmpty { return owner }
            if isUser { return "\(kind) \(name)" }
            return "\(owner.hasSuffix("/") ? owner : ofOperator) \(kind)" + (isHolderless ? " #" : "")
        }
    }

    static let audit = NodeFiles.auditShare
    static let nodes = "!nodes"
    static let ofOperator = "!operator"
    /// How the share of a refusal starts.
    static let refusal = Array("* \(VisitReport.refusedPrefix)".utf8)

    static func name(of owner: OwnerName) -> String {
        switch owner {
        case .user(let name), .fleet(let name): name
        case .tenant(let name): name + "/"
        case .operator: ofOperator
        }
    }

    static func parts(of share: String) -> Parts {
        let words = share.utf8.split(separator: UInt8(ascii: " "), maxSplits: 2, omittingEmptySubsequences: false)
        func word(_ index: Int) -> String { index < words.count ? String(decoding: words[index], as: UTF8.self) : "" }
        return Parts(owner: word(0), kind: word(1), name: word(2))
    }

    static func group(of share: String) -> String { parts(of: share).group }

    /// For a share of events, or a group.
    static func phrase(_ share: String) -> String {
        switch parts(of: share).owner {
        case audit: "the audit log"
        case nodes: "the nodes"
        case ofOperator: "the operator's endpoints"
        default: String(share.prefix { $0 != "/" })
        }
    }

    /// What each share must give up, so that all fit into `room`. The largest are cut to one size. Audit lines may keep half of the room.
    static func excess(of sizes: [String: Int], room: Int) -> [String: Int] {
        var sizes = sizes
        let reserved = min(sizes[audit] ?? 0, room / 2)
        sizes[audit]? -= reserved
        var left = room - reserved
        var excess: [String: Int] = [:]
        for (index, share) in sizes.sorted(by: { $0.value < $1.value }).enumerated() {
            let kept = min(share.value, left / (sizes.count - index))
            left -= kept
            if kept < share.value { excess[share.key] = share.value - kept }
        }
        return excess
    }
}
