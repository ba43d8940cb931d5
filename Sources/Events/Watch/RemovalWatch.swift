// Ends the alarms about endpoints whose owner or device was removed, because no agent will return to end them. Does no I/O.

import PikoBase
import PikoControl
import PikoHelperJobs

/// Only the recorder feeds it. The outage stays open, since the endpoint is not online. A `solved` event carries the all-clear.
final class RemovalWatch {
    private let conditions: ConditionTable
    private let facts: any EndpointDirectory
    /// The endpoints of removed devices. They wait a moment, because their outages may not be recorded yet.
    private var orphans: [ExactName: (lastServed: UnixTime, noted: UnixTime)] = [:]
    private(set) var dropped: UInt64 = 0

    private static let margin = Duration.seconds(30)
    private static let orphansMax = 24_000
    private static let cause = "removed"
    private static let text = "its owner or device was removed"

    init(_ conditions: ConditionTable, facts: any EndpointDirectory) {
        self.conditions = conditions
        self.facts = facts
    }

    func noteRemovedDevice(of endpoint: String, lastServed: UnixTime, at now: UnixTime) {
        guard orphans.count < Self.orphansMax else { return dropped += 1 }
        // Several nodes may have known the device.
        let latest = max(lastServed, orphans[endpoint]?.lastServed ?? .zero)
        orphans[endpoint] = (latest, now)
    }

    /// Call it every few seconds.
    func review(at now: UnixTime) {
        for (name, orphan) in orphans {
            // A later outage is another agent's.
            guard let outage = conditions[Condition.Key(.outage, name.text)], outage.since - orphan.lastServed < Self.margin else {
                continue
            }
            endAlarms(of: name.text, at: now)
        }
        orphans = orphans.filter { now - $0.value.noted < Self.margin }

        for topic in [Condition.Topic.outage, .failing, .problem] {
            let alarms = conditions.all(topic).compactMap { $0.value.isOpen && $0.value.alert != .quiet ? $0.key.subject : nil }
            for endpoint in alarms where conditions.isRevoked(endpoint) || facts.lockout(of: endpoint) == .revoked {
                endAlarms(of: endpoint, at: now)
            }
        }
    }

    private func endAlarms(of endpoint: String, at now: UnixTime) {
        let outageKey = Condition.Key(.outage, endpoint)
        let failingKey = Condition.Key(.failing, endpoint)
        guard let outage = conditions[outageKey], outage.isOpen else { return }
        let alarms = [outageKey, failingKey].filter { conditions[$0]?.isOpen == true }
        let wasSent = alarms.contains { conditions[$0]?.alert == .sent }
        for key in alarms { conditions.update(key, at: now) { $0.alert = .quiet } }
        conditions.update(outageKey, at: now) { state in
            state.cause = OutageCause.revoked.rawValue
            state.text = Self.text
        }
        guard wasSent else { return }
        let key = Condition.Key(.problem, endpoint, Self.cause)
        conditions.begin(key, Condition(share: outage.share, cause: Self.cause, text: Self.text, since: now, isOpen: false), at: now)
        conditions.update(key, at: now) { $0.alert = .sent }
    }
}

extension ConditionTable {
    /// Whether the endpoint is offline for good.
    func isRevoked(_ endpoint: String) -> Bool {
        guard let outage = self[Condition.Key(.outage, endpoint)] else { return false }
        return outage.isOpen && outage.cause == OutageCause.revoked.rawValue
    }
}
