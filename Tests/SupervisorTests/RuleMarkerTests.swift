// When a node counts its rules as lost.

import PikoRecords
import Testing

@testable import PikoSupervisor

@Suite struct RuleMarkerTests {
    private typealias Look = (RuleMarker.Presence, RuleMarker.Copy)

    @Test func aHistoryOfLooksDecides() {
        let table: [(name: String, looks: [Look], isLost: Bool)] = [
            ("a first start", [(.absent, .missing)], false),
            ("damage without rules", [(.absent, .incomplete)], false),
            ("a plain restart", [(.present, .whole)], false),
            ("damage", [(.present, .incomplete), (.present, .unchanged)], true),
            ("a missing file", [(.present, .missing)], true),
            ("damage while it runs", [(.present, .whole), (.present, .incomplete)], false),
            ("the file reads again", [(.present, .incomplete), (.present, .whole)], false),
            ("an accepted loss", [(.present, .missing), (.absent, .unchanged)], false),
            ("the volume goes", [(.present, .incomplete), (.absent, .missing), (.absent, .unchanged)], true),
            ("the volume fails", [(.present, .incomplete), (.unknown, .incomplete)], true),
            ("a damaged volume comes late", [(.absent, .missing), (.present, .incomplete)], true),
            ("a closed folder", [(.unknown, .incomplete)], true),
            ("it opens, and is empty", [(.unknown, .incomplete), (.absent, .missing)], false),
            ("it opens, and is damaged", [(.unknown, .incomplete), (.present, .incomplete)], true),
            ("it closes while the node runs", [(.absent, .whole), (.unknown, .incomplete)], false),
        ]
        for (name, looks, isLost) in table {
            var ruleMarker = RuleMarker()
            for (presence, copy) in looks { ruleMarker.observe(presence, beside: copy) }
            #expect(ruleMarker.areRulesLost == isLost, "\(name)")
        }
    }

    @Test func aLossMovesToAnEmptyFolder() {
        var ruleMarker = RuleMarker()
        ruleMarker.observe(.present, beside: .incomplete)
        ruleMarker.folderChanged()
        ruleMarker.observe(.absent, beside: .missing)
        #expect(ruleMarker.areRulesLost)
        #expect(ruleMarker.needsWrite(hasRules: false))
    }

    @Test(arguments: [true, false])
    func aFileSaysWhetherItIsASubstitute(isSubstitute: Bool) throws {
        let file = try RecordFile(reading: RecordFile.bytes(of: RecordMap(), marker: 7, isSubstitute: isSubstitute))
        #expect(file.isSubstitute == isSubstitute)
        #expect(!file.isDamaged)
    }
}
