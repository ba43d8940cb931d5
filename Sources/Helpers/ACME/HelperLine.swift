// Starts the helpers for certificates, and connects them to the supervisor. They parse what strangers send, so they drop their privileges
// first.

internal import Glibc
internal import PikoBase
internal import PikoConfig
internal import PikoHelperJobs
internal import PikoJSON
internal import PikoReactor
internal import PikoTelemetry

/// A helper's conversation with the supervisor. The helper exits when the supervisor hangs up.
package final class HelperLine {
    let loop: Loop
    private let lines: LineStream
    private var waiting: [JSONValue] = []

    /// Runs a helper and returns its exit status. Nil if the words name none.
    package static func run(_ words: [String]) -> Int32? {
        guard words.count == 2, [ACMEHelper.orderWord, ACMEHelper.dnsWord].contains(words[0]) else { return nil }
        let user = UserIdentity(text: words[1])
        guard user != nil || words[1] == "-" else { return 2 }
        do throws(SystemError) {
            try Confinement.dropPrivileges(user)
            let supervisor = try HelperLine()
            return words[0] == ACMEHelper.orderWord ? ACMEOrder.run(supervisor) : try DNSResponder.run(supervisor)
        } catch {
            Output.complain("piko \(words[0]): \(error)\n")
            return 1
        }
    }

    private init() throws(SystemError) {
        loop = try Loop(backend: .epoll)
        lines = try LineStream(loop, adopting: OwnedDescriptor(3), bytesMax: ACMEHelper.lineBytesMax)
        lines.received = { [unowned self] line in
            guard let line else { _exit(0) }
            waiting.append((try? JSONValue.parse(line.span, bytesMax: ACMEHelper.lineBytesMax)) ?? .null)
        }
    }

    /// Runs the loop until the supervisor sends a line.
    func next() -> JSONValue? {
        while waiting.isEmpty { loop.runTurn(until: .never) }
        let message = waiting.removeFirst()
        return message == .null ? nil : message
    }

    func send(_ message: JSONValue) { lines.send(message.documentBytes) }

    /// Sends a line, and waits until the supervisor has acted on it.
    func tell(_ message: JSONValue) {
        send(message)
        _ = next()
    }

    func pause(_ time: Duration) {
        let end = SystemClock.now + time
        while SystemClock.now < end { loop.runTurn(until: end) }
    }
}
