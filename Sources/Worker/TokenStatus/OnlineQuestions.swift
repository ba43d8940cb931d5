// Asks the supervisor which endpoints are online (Supervisor/Routes/OnlineSearch.swift). If it does not answer, the list is
// incomplete.

import PikoBase
import PikoControl
import PikoJSON
import PikoReactor

/// The open questions of one worker.
final class OnlineQuestions {
    /// `aliases`: by name, for the endpoints of devices that have one.
    typealias Answer = (_ names: [String], _ aliases: [String: String], _ isComplete: Bool) -> Void

    private struct Question {
        var paths: [String]
        var isComplete: Bool
        var names: [String] = []
        var aliases: [String: String] = [:]
        var report: [UInt8] = []
        let timer: CallbackTimer
        let done: Answer
    }

    /// Tells these questions' numbers from those of the admin port.
    private static let mark: UInt64 = 1 << 59
    private static let pathsMax = 8

    private let loop: Loop
    private let supervisor: SupervisorLink
    private var open: [UInt64: Question] = [:]
    private var next = OnlineQuestions.mark

    init(_ loop: Loop, _ supervisor: SupervisorLink) {
        (self.loop, self.supervisor) = (loop, supervisor)
        supervisor.reportReaders.append { [weak self] in self?.reportPage($0, $1, isLast: $2) }
    }

    /// Calls `done` once, later, and within two seconds.
    func ask(_ patterns: [String], filter: String, done: @escaping Answer) {
        let start = "online/" + filter
        var paths = [start]
        // No endpoint has a longer name, or a blank in it.
        for pattern in patterns where pattern.utf8.count <= ControlLimits.endpointBytesMax + 1 && pattern.utf8.allSatisfy({ $0 > 0x20 }) {
            if paths[paths.count - 1].utf8.count + pattern.utf8.count >= ControlLimits.reportPathBytesMax { paths.append(start) }
            paths[paths.count - 1] += " " + pattern
        }
        let request = next
        next += 1
        let timer = CallbackTimer(loop) { [unowned self] in finish(request, isComplete: false) }
        timer.schedule(after: .seconds(2))
        open[request] = Question(
            paths: Array(paths.prefix(Self.pathsMax)), isComplete: paths.count <= Self.pathsMax, timer: timer, done: done)
        proceed(request)
    }

    /// Ignores the pages of other reports.
    private func reportPage(_ request: UInt64, _ page: [UInt8], isLast: Bool) {
        open[request]?.report += page
        guard isLast, let bytes = open[request]?.report else { return }
        guard let report = try? JSONValue.parse(bytes.span), let names = report["names"] else { return finish(request, isComplete: false) }
        open[request]?.report = []
        open[request]?.names += names.allStrings
        for member in report["aliases"]?.allMembers ?? [] { open[request]?.aliases[member.name] = member.value.string }
        if report["complete"] == .bool(true) { proceed(request) } else { finish(request, isComplete: false) }
    }

    private func proceed(_ request: UInt64) {
        guard let path = open[request]?.paths.popLast() else { return finish(request, isComplete: true) }
        supervisor.send(.reportRequest(request: request, path: path))
    }

    private func finish(_ request: UInt64, isComplete: Bool) {
        guard let question = open.removeValue(forKey: request) else { return }
        question.timer.cancel()
        question.done(question.names, question.aliases, isComplete && question.isComplete)
    }
}
