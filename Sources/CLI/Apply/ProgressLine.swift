// Counts the steps of a long run, if standard error is a terminal. It prints whole lines, because output escapes control characters.

import PikoBase
import PikoHelpers
import PikoReactor

struct ProgressLine {
    private let isWanted = ProgramEnvironment.isTerminal(2)
    /// A short run shows nothing.
    private var next = SystemClock.now + .milliseconds(500)

    mutating func show(_ step: String, _ done: Int, of total: Int) {
        guard isWanted, SystemClock.now >= next else { return }
        next = SystemClock.now + .seconds(5)
        Output.complain("\(step): \(done) of \(total)\n")
    }
}
