// Tests the ways between a joining machine and the active nodes other than the inviting one.

internal import PikoBase
internal import PikoConfig
internal import PikoDocuments
internal import PikoHelpers
internal import PikoJSON
internal import PikoNodeState
internal import PikoReactor

/// A closed port is only a warning, because the machine may be joining to replace a node that is failing.
struct MemberTrials {
    /// Sends a request to the inviting node, which relays it to the node that it names.
    typealias Ask = (PortKnock.Step, JSONValue) throws(CommandFailure) -> JSONValue

    let own: NodeAddress
    let invocation: Invocation

    private static let timeMax = Duration.seconds(60)

    /// `members`: the list in the inviting node's plan.
    func warnings(about members: [JSONValue], ask: Ask) throws(CommandFailure) -> String {
        let deadline = SystemClock.now + Self.timeMax
        var text = ""
        for (index, member) in members.enumerated() {
            guard SystemClock.now < deadline else {
                return text + "Warning: there was no time to test \(members.count - index) more nodes. Check piko server status problems.\n"
            }
            let name = "node " + VisibleText.escaping(member.text("label"))
            text += Self.warning(about: try closedWays(to: member, ask: ask), of: name)
        }
        return text
    }

    private func closedWays(to member: JSONValue, ask: Ask) throws(CommandFailure) -> [JoinTrial.Way] {
        do throws(CommandFailure) {
            let plan = try ask(.plan, JSONValue(fields: ["node": member["id"]]))
            return try JoinTrial(plan: plan, own: own).test(invocation) { details throws(CommandFailure) in
                try ask(.knock, details.updating(fields: ["node": member["id"]]))
            }
        } catch {
            // The inviting node can't reach it.
            return try JoinTrial(plan: member, own: own).testWithoutHelp()
        }
    }

    private static func warning(about closed: [JoinTrial.Way], of node: String) -> String {
        if closed.isEmpty { return "" }
        var lines = closed.map { way in
            let subject = way.isInbound ? "\(node) cannot reach this machine" : "this machine cannot reach \(node)"
            return "Warning: \(subject) at \(way.text)."
        }
        lines.append("Requests between these two nodes may fail. Let these ports through the firewalls before you add this node to DNS.")
        if closed.contains(where: { !$0.isInbound }) { lines.append("To give that node a reachable address, \(PathAdvice.newAddress).") }
        if closed.contains(where: \.isInbound) { lines.append("To give this node a reachable address, \(PathAdvice.newAddress).") }
        return lines.joined(separator: "\n") + "\n"
    }
}
