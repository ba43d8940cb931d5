// One line that counts the steps of a long run, if standard error is a terminal.

import PikoBase
import PikoHelpers
import PikoReactor

struct ProgressLine {
    private let isWanted = ProgramEnvironment.isTerminal(2)
    /// A short run shows nothing.
    private var next = SystemClock.now + .milliseconds(500)
    private var isShown = false

    private static let erase = "\r\u{1B}[K"

    mutating func show(_ step: String, _ done: Int, of total: Int) {
        guard isWanted, SystemClock.now >= next else { return }
        next = SystemClock.now + .milliseconds(100)
        isShown = true
        Output.complain("\(Self.erase)\(step): \(done) of \(total)")
    }

    /// Call it before any other output.
    mutating func end() {
        if isShown { Output.complain(Self.erase) }
        isShown = false
    }
}
