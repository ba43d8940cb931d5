// This worker's open questions about logins. A worker can't connect anywhere, so the supervisor asks the provider.

import PikoControl
import PikoReactor

/// Matches answers to questions.
final class LoginQuestions {
    private let loop: Loop
    private let supervisor: SupervisorLink
    private var open: [UInt64: (question: LoginQuestion, timer: CallbackTimer, done: (String?) -> Void)] = [:]

    /// Longer than the supervisor takes. After an upgrade, the time starts again.
    private static let timeout = Duration.seconds(25)

    init(_ loop: Loop, supervisor: SupervisorLink) {
        self.loop = loop
        self.supervisor = supervisor
        supervisor.whenGreeted { [weak self] in self?.repeatAll() }
    }

    /// Calls `done` once, in a later turn; with nil if there is no answer. The supervisor refuses what exceeds its bounds.
    func ask(_ question: LoginQuestion, done: @escaping (String?) -> Void) {
        var question = question
        let number = supervisor.newNumber()
        question.number = number
        let timer = CallbackTimer(loop) { [unowned self] in finish(number, nil) }
        open[number] = (question, timer, done)
        timer.schedule(after: Self.timeout)
        send(question, timer)
    }

    /// The previous program has answered every question that it took to the provider, so no code is used twice.
    private func repeatAll() { for (_, entry) in open.sorted(by: { $0.key < $1.key }) { send(entry.question, entry.timer) } }

    private func send(_ question: LoginQuestion, _ timer: CallbackTimer) {
        guard supervisor.features.contains(ControlFeatures(field: .login)) else { return }
        timer.schedule(after: Self.timeout)
        supervisor.send(.login(question))
    }

    func answered(_ answer: LoginAnswer) { finish(answer.number, answer.value) }

    private func finish(_ number: UInt64, _ value: String?) {
        guard let (_, timer, done) = open.removeValue(forKey: number) else { return }
        timer.cancel()
        done(value)
    }
}
