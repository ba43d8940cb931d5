// The verdict on a service by its checks, as a table: + a good check, - a bad one.
import Testing

@testable import PikoAgent

@Suite struct HealthMachineTests {
    /// The checks, and the verdict after each.
    static let rows: [(String, String)] = [
        ("+", "+"), ("-", "-"), ("+--", "+++"), ("+---", "+++-"), ("+--+--", "++++++"), ("+---+", "+++--"), ("+---++", "+++--+"),
        ("+---+-++", "+++----+"), ("-+", "--"), ("-++", "--+"),
    ]

    @Test(arguments: rows) func judges(checks: String, verdicts: String) {
        var machine = HealthMachine(fall: 3, rise: 2)
        var changes = 0
        let found = checks.map { check -> Character in
            if machine.note(isGood: check == "+") { changes += 1 }
            return machine.isHealthy! ? "+" : "-"
        }
        #expect(String(found) == verdicts)
        #expect(changes == 1 + zip(found, found.dropFirst()).count { $0 != $1 }, "news is told once")
    }
}
