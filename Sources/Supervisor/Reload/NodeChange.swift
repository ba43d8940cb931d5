// What a node is changing into: another configuration, or another program.

/// A step of an upgrade that takes time.
protocol UpgradeStep: AnyObject {
    /// Gives the upgrade up.
    func abandon(_ reason: String)
}

/// One change at a time.
enum NodeChange {
    case none
    /// Names and keys are looked up for a reload.
    case preparing
    /// The workers of the new generation are starting.
    case reloading
    /// The running workers apply another configuration.
    case adapting(Adaptation)
    /// Another program tries the take-over, or running work finishes before it.
    case upgrading(any UpgradeStep)

    var isNone: Bool { if case .none = self { true } else { false } }

    var isUpgrade: Bool { if case .upgrading = self { true } else { false } }

    /// Why a reload, or an upgrade, can't begin; nil: it can.
    func conflict(forUpgrade isUpgrade: Bool) -> String? {
        switch self {
        case .none: nil
        case .preparing, .reloading, .adapting: isUpgrade ? "a reload is in progress" : "another reload is in progress"
        case .upgrading: isUpgrade ? "another upgrade is in progress" : "an upgrade is in progress"
        }
    }
}
