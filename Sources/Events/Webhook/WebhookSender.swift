// Posts the outbox's messages through a helper, one at a time and in order.

import PikoBase
import PikoDocuments
import PikoFeatureSeam
import PikoHelperJobs
import PikoReactor
import PikoServerSettings
import PikoTelemetry

final class WebhookSender {
    /// Called after a delivery.
    var delivered: () -> Void = {}
    var isPaused = false
    private let loop: Loop
    private let outbox: Outbox
    private let helper: () -> HelperProcess.Program
    private var config = EventsConfig()
    private var call: HelperCall?
    private var isTesting = false
    private var failure: (text: String, since: UnixTime)?
    /// The attempts for the oldest message that the receiver has answered with a refusal of its contents.
    private var refusals = 0
    private var nextAttempt = Instant(nanoseconds: 0)
    private var counts: (delivered: UInt64, failed: UInt64, refused: UInt64) = (0, 0, 0)

    private static let timeout = Duration.seconds(10)
    private static let pauseMax = Duration.seconds(300)
    private static let refusalsMax = 10

    init(_ loop: Loop, outbox: Outbox, helper: @escaping () -> HelperProcess.Program) {
        self.loop = loop
        self.outbox = outbox
        self.helper = helper
    }

    var isSending: Bool { call != nil }

    func configure(_ new: EventsConfig) {
        guard exchange(&config, with: new) != new else { return }
        reset()
    }

    /// Forgets failures: the webhook has changed, or another node sends now.
    func reset() {
        failure = nil
        refusals = 0
        nextAttempt = loop.now
    }

    func stop() { call.take()?.cancel() }

    func sendNext() {
        guard config.isEnabled, !isPaused, call == nil, loop.now >= nextAttempt, let message = outbox.waiting.first else { return }
        call = post(id: message.key.subject, body: message.value.text) { [unowned self] reason in
            call = nil
            if let reason { return failed(message.key, reason) }
            counts.delivered += 1
            reset()
            outbox.finish(message.key, at: .now)
            delivered()
        }
    }

    private func failed(_ message: Condition.Key, _ reason: String) {
        let since = failure?.since ?? .now
        failure = (reason, since)
        counts.failed += 1
        nextAttempt = loop.now + min(max((UnixTime.now - since) / 5, .seconds(4)), Self.pauseMax)
        // One message that the receiver can't take must not hold up the others for a day.
        if ["status 400", "status 413", "status 422"].contains(reason) { refusals += 1 }
        guard refusals >= Self.refusalsMax else { return }
        refusals = 0
        counts.refused += 1
        outbox.finish(message, at: .now)
    }

    func test(_ request: Call<NoInput, TrialMessage>) throws {
        guard config.isEnabled else {
            throw Refusal(.conflict, "no webhook is set; set events.url and events.secret with piko server apply")
        }
        guard !exchange(&isTesting, with: true) else { throw Refusal(.busy, "another test message is on its way; try again") }
        var answer = TrialMessage()
        answer.id = "msg_" + String(Random.number(), radix: 16)
        if let warning = config.warningAboutUsers(domain: outbox.domain) { answer.warnings = [warning] }
        let body = WebhookMessage.body(.test, events: [], counts: [:], domain: outbox.domain, at: request.now)
        _ = post(id: answer.id, body: body) { [unowned self] reason in
            isTesting = false
            if let reason { return request.refuse(Refusal(.incomplete, Self.advice(reason))) }
            reset()
            request.reply(answer)
        }
    }

    /// `done` gets the reason of a failure.
    private func post(id: String, body: String, done: @escaping (String?) -> Void) -> HelperCall? {
        guard let key = config.key else {
            done("the secret is not valid")
            return nil
        }
        let body = config.format == .text ? WebhookMessage.textBody(from: body) : body
        let job = WebhookJob(url: config.url, fields: WebhookMessage.fields(id: id, body: body, key: key, at: .now), body: body)
        do throws(SystemError) {
            return try HelperCall(loop, helper(), job, timeout: Self.timeout) { result in
                if case .failure(let failure) = result { done(failure.description) } else { done(nil) }
            }
        } catch {
            done(error.description)
            return nil
        }
    }

    private static func advice(_ reason: String) -> String {
        let hint = reason == "status 400" ? ". A chat service may need events.format: text" : ""
        return
            "the webhook did not take a message (\(VisibleText.escaping(reason))); check the receiver, events.url and events.secret\(hint)"
    }

    var problems: [Problem] {
        failure.map { [Problem(.webhook, .warning, since: UInt64($0.since.seconds), Self.advice($0.text))] } ?? []
    }

    func render(into metrics: inout MetricsWriter) {
        metrics.family("piko_events_messages_total", .counter, "Attempts to post to events.url, and dropped messages, by result.")
        metrics.value(counts.delivered, [("result", "delivered")])
        metrics.value(counts.failed, [("result", "failed")])
        metrics.value(counts.refused + outbox.dropped, [("result", "dropped")])
    }
}
