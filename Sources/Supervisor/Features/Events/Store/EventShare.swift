// Divides the room for events among their owners. Pure.

import PikoServerSettings

/// A share is named after its user or fleet, or after its tenant with a slash. No owner's name starts with "!".
enum EventShare {
    static let audit = "!audit"
    static let nodes = "!nodes"
    static let ofOperator = "!operator"

    static func name(of owner: OwnerName) -> String {
        switch owner {
        case .user(let name), .fleet(let name): name
        case .tenant(let name): name + "/"
        case .operator: ofOperator
        }
    }

    static func phrase(_ share: String) -> String {
        switch share {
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
