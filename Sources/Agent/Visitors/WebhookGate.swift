// Holds each request until its whole body has come and its signature is good, so that the service sees nothing of a forged webhook.

internal import PikoBase
internal import PikoConfig
internal import PikoCrypto
internal import PikoMemory
internal import PikoReactor
internal import PikoTransport
internal import PikoWire

/// Verifies the webhooks of one listener.
final class WebhookGate {
    /// The memory that one request holds. It is given back with this object, when the exchange ends.
    private final class Share {
        private let gate: WebhookGate
        private var bytes: Int = 0

        init(_ gate: WebhookGate) { self.gate = gate }

        deinit { gate.heldBytes -= bytes }

        func reserve(_ count: Int) -> Bool {
            guard gate.heldBytes + count <= max(WebhookGate.heldBytesMax, 3 * gate.bodyBytesMax) else { return false }
            bytes += count
            gate.heldBytes += count
            return true
        }
    }

    static let timeout: HTTPError = HTTPError(status: 408, reason: "request body came too slowly")
    private static let timeMax: Duration = .seconds(30)
    /// Of all bodies together. A verified one counts too, because it waits in memory for a slow service.
    private static let heldBytesMax: Int = 67_108_864

    let signature: WebhookSignature
    private let bodyBytesMax: Int
    private var heldBytes: Int = 0

    /// Nil if the listener verifies no webhooks.
    init?(_ rules: ListenerRules) {
        guard let signature: WebhookSignature = WebhookSignature(rules.webhook, secret: rules.webhookSecret) else { return nil }
        self.signature = signature
        bodyBytesMax = rules.webhookBytesMax
        Heap.returnLargeBlocksAtOnce()
    }

    /// Answers the request, or calls `passed`. The connection's `routingTimedOut` follows if the body takes too long.
    func check(_ connection: HTTPConnection, passed: @escaping () -> Void) {
        // Nothing would sign the bytes behind an upgrade.
        guard !connection.head.upgradePresent else {
            return connection.respondError(status: 401, "webhook signature missing", cause: .webhookSignature)
        }
        connection.limitRouting(until: connection.context.loop.now + Self.timeMax)
        let message: MessageText = connection.withHeadBytes { MessageText([UInt8](copying: $0)) }
        let code: RunningCode = signature.begin(message)
        HeldBody.hold(connection, bytesMax: bodyBytesMax, reserve: Share(self).reserve, see: code.add) { [self, unowned connection] error in
            connection.limitRouting(until: .never)
            if let error { return connection.respondError(error) }
            guard let problem = signature.problem(message, code: code, now: SystemClock.unixNanoseconds / 1_000_000_000) else {
                return passed()
            }
            connection.respondError(status: 401, problem, cause: .webhookSignature)
        }
    }
}
