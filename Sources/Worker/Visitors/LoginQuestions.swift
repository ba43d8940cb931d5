// This worker's open questions about logins. A worker can't connect anywhere, so the supervisor asks the provider.

import PikoControl
import PikoReactor

/// Matches answers to questions.
final class LoginQuestions {
    private let loop: Loop
    private let supervisor: SupervisorLink
    private var open: [UInt64: (timer: CallbackTimer, done: (String?) -> Void)] = [:]

    /// Longer than the supervisor takes. An upgrade loses the answers that it still owed.
    private static let timeout = Duration.seconds(25)

    init(_ loop: Loop, supervisor: SupervisorLink) {
        self.loop = loop
        self.supervisor = supervisor
    }

    /// Calls `done` once, in a later turn; with nil if there is no answer. The supervisor refuses what exceeds its bounds.
    func ask(_ question: LoginQuestion, done: @escaping (String?) -> Void) {
        var question = question
        let number = supervisor.newNumber()
        question.number = number
        let timer = CallbackTimer(loop) { [unowned self] in finish(number, nil) }
        open[number] = (timer, done)
        guard supervisor.features.contains(ControlFeatures(field: .login)) else { return timer.schedule(after: .zero) }
        timer.schedule(after: Self.timeout)
        supervisor.send(.login, fields: ControlFields(.login, line: question.text))
    }

    func answered(_ fields: ControlFields) {
        if let answer = fields.lines(.login).first.flatMap(LoginAnswer.init) { finish(answer.number, answer.value) }
    }

    private func finish(_ number: UInt64, _ value: String?) {
        guard let (timer, done) = open.removeValue(forKey: number) else { return }
        timer.cancel()
        done(value)
    }
}
