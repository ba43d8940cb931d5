// What a rollout brings about on each device: a file of listeners, a signed program, or the installed program. Pure.

import PikoCrypto
import PikoDocuments
import PikoFleet
import PikoText

enum RolloutGoal {
    /// Where a device stands, by its last report.
    enum Standing {
        case reached
        /// It seems to have reached the goal, but only the order can prove that.
        case presumed
        /// Its package is new enough. It proves nothing about the signed program, so no step counts it.
        case exempt
        case missing
    }

    case listeners(file: String, digest: String)
    case update(SignedUpdate, UpdateText)
    case revert

    /// Starts the summary.
    var title: String {
        switch self {
        case .listeners(_, let digest): "config \(digest)"
        case .update(_, let text): "version \(text.version)"
        case .revert: "installed program"
        }
    }

    /// The result of a device that has carried the order out.
    var doneWord: String {
        switch self {
        case .listeners: "applied"
        case .update: "updated"
        case .revert: "reverted"
        }
    }

    /// An update may close a hole, so a script must learn that a device has missed it.
    var needsOfflineDevices: Bool { if case .listeners = self { false } else { true } }

    func action(trial: Duration) -> FleetOrder.Action {
        switch self {
        case .listeners(let file, let digest): .apply(file: file, digest: digest, trialSeconds: trial.components.seconds)
        case .update(let signed, _): .update(signed, trialSeconds: trial.components.seconds)
        case .revert: .revert
        }
    }

    func standing(of device: DeviceView) -> Standing {
        let report = device.updateReport
        switch self {
        case .listeners(_, let digest):
            return device.config == digest ? .reached : .missing
        case .update(let update, let text):
            if report?.state == .kept { return report?.signed == Hex.encode(SHA256.hash(update.stored)) ? .reached : .missing }
            // The installed program runs, and a device never trades it for one that is not newer.
            guard report?.state == nil || report?.state == .notRunning else { return .missing }
            let installed = report?.installed ?? device.version.split(separator: "/").last.flatMap { ProgramVersion($0) }
            guard let installed, installed >= text.version else { return .missing }
            return .exempt
        case .revert:
            // No report shows a failed program, a part, or an update that is on its way.
            if report?.state != nil { return .missing }
            return device.takesOrders ? .presumed : .reached
        }
    }

    /// Why the device would refuse the order, as far as its report tells.
    func obstacle(at device: DeviceView) -> String? {
        guard case .listeners = self, device.allows?.contains("listeners") != true else { return nil }
        return "the device's control.allow does not include listeners"
    }
}
