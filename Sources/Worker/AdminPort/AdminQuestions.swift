// What the admin port asks of the supervisor, and where the answers go. Questions that an upgrade leaves open go to the next program.

import PikoBase
import PikoControl
import PikoReactor

/// Questions that are open.
final class AdminQuestions {
    private struct Question {
        let connection: AdminConnection
        let message: ControlMessage
        let fields: ControlFields
        let askedAt: Instant
        /// The parts of a long call before its last.
        let earlierParts: [ControlPacket]
        /// False while it waits to be sent, or to be sent again.
        var isSent = false
    }

    private let loop: Loop
    private let supervisor: SupervisorLink
    private var asking: [UInt64: Question] = [:]
    private lazy var pause = CallbackTimer(loop) { [unowned self] in sendWaiting() }
    /// Whether the pause follows a greeting. It then holds new questions too.
    private var isSettling = false
    private var next: UInt64 = 1
    /// API calls that the supervisor has not answered, even if their clients have left. They carry bodies, so their number is limited.
    private var sentCalls: Set<UInt64> = []
    /// Calls whose bodies are still arriving, the oldest first. They count towards the same limit.
    private var unfinishedCalls: [AdminConnection] = []

    /// Those of `unfinishedCalls` and of the questions that may have, or have, a body of many parts.
    private var longBodies: [AdminConnection] = []
    private var longCalls: Set<UInt64> = []

    private static let callsMax = 64
    private static let longCallsMax = 2
    /// Connections to admin ports have numbers of their own, beside those of connections to proxy ports.
    private static let dialMark: UInt64 = 1 << 63
    /// A new program first has to hear from the workers which devices are online.
    private static let pauseTime = Duration.milliseconds(100)
    /// After this time, a client gets the supervisor's 503. That is before its call times out with 504, which leaves the outcome open.
    private static let retryTime = Duration.seconds(10)

    init(_ loop: Loop, _ supervisor: SupervisorLink) {
        self.loop = loop
        self.supervisor = supervisor
        supervisor.whenGreeted { [weak self] in self?.greeted() }
    }

    private func greeted() {
        for request in Array(asking.keys) { asking[request]?.isSent = false }
        sentCalls = []
        isSettling = true
        pause.schedule(after: Self.pauseTime)
    }

    /// Sends the question that `packet` makes from its number. Returns that number.
    func ask(_ connection: AdminConnection, mark: UInt64 = 0, _ packet: (UInt64) -> ControlPacket) -> UInt64 {
        ask(connection, mark: mark, inParts: { [packet($0)] })
    }

    private func ask(_ connection: AdminConnection, mark: UInt64, inParts packets: (UInt64) -> [ControlPacket]) -> UInt64 {
        let request = next | mark
        next += 1
        var parts = packets(request)
        let last = parts.removeLast()
        if !parts.isEmpty { longCalls.insert(request) }
        asking[request] = Question(
            connection: connection, message: last.message, fields: last.fields, askedAt: loop.now, earlierParts: parts)
        if !isSettling { send(request) }
        return request
    }

    /// Returns nil if too many calls are open.
    func call(_ connection: AdminConnection, _ call: APICall) -> UInt64? {
        longCalls = longCalls.filter { sentCalls.contains($0) || asking[$0] != nil }
        guard call.body.count <= APICall.bodyBytesMax || longCalls.count < Self.longCallsMax, makeRoomForCall() else { return nil }
        return ask(connection, mark: 0, inParts: { FeatureRequest.api(request: $0, call).packets })
    }

    /// Returns false if too many calls are open.
    func beginBody(_ connection: AdminConnection, mayBeLong: Bool) -> Bool {
        if mayBeLong, longBodies.count >= Self.longCallsMax { giveUp(longBodies[0]) }
        guard makeRoomForCall() else { return false }
        if mayBeLong { longBodies.append(connection) }
        unfinishedCalls.append(connection)
        return true
    }

    func endBody(_ connection: AdminConnection) {
        unfinishedCalls.removeAll { $0 === connection }
        longBodies.removeAll { $0 === connection }
    }

    private func giveUp(_ connection: AdminConnection) {
        endBody(connection)
        connection.refuseCall()
    }

    /// Nobody has checked the key of an unfinished call. The oldest one gives way, so that strangers can't lock admins out.
    private func makeRoomForCall() -> Bool {
        let unsent = asking.values.count { !$0.isSent && $0.message == .apiCall }
        if sentCalls.count + unsent + unfinishedCalls.count < Self.callsMax { return true }
        if unfinishedCalls.isEmpty { return false }
        giveUp(unfinishedCalls[0])
        return true
    }

    private func sendWaiting() {
        isSettling = false
        for request in asking.keys.sorted() { send(request) }
    }

    private func send(_ request: UInt64) {
        // Between two programs, a call would lose its field. The next greeting sends it.
        guard let question = asking[request], !question.isSent, question.fields.isEmpty || !supervisor.features.isEmpty else { return }
        if question.message == .apiCall {
            guard supervisor.features.contains(ControlFeatures(field: .api)) else { return }
            guard sentCalls.count < Self.callsMax else { return retry(request) }
            sentCalls.insert(request)
        }
        asking[request]?.isSent = true
        for part in question.earlierParts { supervisor.send(part.message, fields: part.fields) }
        supervisor.send(question.message, fields: question.fields)
    }

    /// The supervisor can't do it at the moment. The connection's own time limit ends the attempts.
    private func retry(_ request: UInt64) {
        asking[request]?.isSent = false
        if !pause.isScheduled { pause.schedule(after: Self.pauseTime) }
    }

    /// Asks for what only the supervisor knows.
    func askStatus(_ connection: AdminConnection, kind: StatusKind) -> UInt64 {
        ask(connection) { ControlPacket(.statusRequest(request: $0, kind: kind)) }
    }

    func statusPage(_ request: UInt64, entries: [StatusEntry], isLast: Bool) {
        guard let connection = asking[request]?.connection else { return }
        if isLast { asking[request] = nil }
        connection.statusPage(entries, isLast: isLast)
    }

    func reportPage(_ request: UInt64, _ status: UInt16, _ page: [UInt8], isLast: Bool) {
        if isLast { sentCalls.remove(request) }
        guard let question = asking[request] else { return supervisor.otherReportPage(request, page, isLast) }
        // A call that gets 503 was not carried out.
        let mayRetry = !question.fields.isEmpty && loop.now - question.askedAt < Self.retryTime
        if status == 503, isLast, mayRetry { return retry(request) }
        if isLast { asking[request] = nil }
        question.connection.reportPage(status, page, isLast: isLast)
    }

    /// Whether a request is for a connection to another node's admin port.
    static func isDial(_ request: UInt64) -> Bool { request & dialMark != 0 }

    /// Asks for a connection to another node's admin port.
    func dial(_ connection: AdminConnection, node: String) -> UInt64 {
        ask(connection, mark: Self.dialMark) { ControlPacket(.dialAdmin(request: $0, node: node)) }
    }

    /// The connection came, or did not.
    func dialed(_ request: UInt64, _ descriptor: consuming OwnedDescriptor?, code: UInt32) {
        if code == DialCode.notNow { return retry(request) }
        asking.removeValue(forKey: request)?.connection.dialed(descriptor, code: code)
    }

    /// Nobody waits for the answer any more.
    func abandon(_ request: UInt64) { asking[request] = nil }
}
