// Gets the operator's yes before a file drops a guard by leaving it out.

import Glibc
import PikoBase
import PikoConfig
import PikoHelpers
import PikoReactor
import PikoText

enum OmissionPrompt {
    static let flag = FlagSpec(name: "yes", placeholder: "BOOL", isTruth: true, help: "Go on although FILE leaves out a guard.")

    /// Throws unless someone agrees at a terminal. `effects`: what the change would do. `file`: the command's argument.
    static func confirm(_ omitted: [String], effects: [String], file: String, state: String = "nothing has changed") throws(CommandFailure)
    {
        for line in effects + omitted.map({ "The file leaves out \($0)." }) { Output.complain(VisibleText.escaping(line) + "\n") }
        // The file has used up standard input, so the answer comes from the terminal that shows the question.
        if file == "-", ProgramEnvironment.isTerminal(2) { dup2(2, 0) }
        if isAgreed() { return }
        if omitted.isEmpty { throw CommandFailure("piko: \(state); confirm the suspension with --yes") }
        throw CommandFailure("piko: \(state); add to the file what it leaves out, or confirm the removal with --yes")
    }

    /// Asks at the terminal. False if there is none.
    static func isAgreed() -> Bool {
        guard ProgramEnvironment.isTerminal(0), ProgramEnvironment.isTerminal(2) else { return false }
        Output.complain("Go on? [y/N] ")
        return ["y", "yes"].contains(readLine()?.lowercased())
    }
}
