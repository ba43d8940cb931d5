// Where a device stands in a rollout, and which node gets its order.

import PikoDocuments
import PikoFleet
import PikoJSON
import Testing

@testable import PikoCLI

@Suite struct RolloutGoalTests {
    private func device(_ facts: String, at node: String = "a") throws -> DeviceView {
        DeviceView(try #require(JSONValue(document: Array("{\(facts)}".utf8))), node: node)
    }

    @Test func aNewPackageIsExemptAndAKeptProgramNeedsItsDigest() throws {
        let source = "piko-agent-update 7 https://a.test/\n\(String(repeating: "a", count: 64))  piko-agent-2.0.0-linux-amd64\n"
        let goal = RolloutGoal.update(SignedUpdate(text: source, signature: [1]), try UpdateText(Array(source.utf8)))
        #expect(goal.standing(of: try device(#""version":"piko/2.0.0""#)) == .exempt)
        #expect(goal.standing(of: try device(#""version":"piko/1.9.0""#)) == .missing)
        #expect(goal.standing(of: try device(#""update":{"state":"kept","kept":"2.0.0","serial":7}"#)) == .missing)
    }

    @Test func everyOnlineDeviceGetsARevert() throws {
        #expect(RolloutGoal.revert.standing(of: try device(#""instances":["i"]"#)) == .presumed)
        #expect(RolloutGoal.revert.standing(of: try device("")) == .reached)
        #expect(RolloutGoal.revert.standing(of: try device(#""update":{"state":"kept"}"#)) == .missing)
    }

    @Test(arguments: [["a", "b", "c"], ["c", "b", "a"], ["b", "c", "a"]]) func theLowestNodeWithAReportGetsTheOrder(nodes: [String]) throws
    {
        let views = try nodes.map { try device(#""online":true"# + ($0 == "a" ? "" : #","instances":["i"]"#), at: $0) }
        var merged = views[0]
        for view in views.dropFirst() { merged.merge(view) }
        #expect(merged.node == "b")
    }
}
