// What the cluster remembers between events: an outage that goes on, a token in use, a message to send. Pure.

import PikoBase
import PikoDocuments
import PikoHelperJobs
import PikoJSON
import PikoText

/// Something that is open or closed. Opening or closing it makes an event.
struct Condition: Equatable, Sendable {
    enum Topic: String, CaseIterable, Sendable {
        /// Closed while the endpoint is online.
        case outage
        case failing, slow, problem
        /// A token in use, which lasts `seconds` from `since`. It is open if a person has to replace it.
        case token
        /// `text` is a body for the webhook. It is open until it has been delivered.
        case message
    }

    /// What the webhook has heard of it.
    enum Alert: Int64, Sendable {
        case quiet, due, sent
    }

    struct Key: Hashable, Sendable {
        let topic: Topic
        private let name: ExactName
        /// Tells a subject's problems or tokens apart.
        let variant: String

        init(_ topic: Topic, _ subject: String, _ variant: String = "") {
            self.topic = topic
            name = ExactName(subject)
            self.variant = variant
        }

        var subject: String { name.text }
        var digest: UInt64 { FNV.hash64(Array("\(topic.rawValue) \(subject) \(variant)".utf8).span) }
    }

    /// Whose room it takes: see `EventShare`.
    var share = ""
    var cause = ""
    var text = ""
    /// When it opened or closed.
    var since: UnixTime
    /// How long the previous state lasted; 0 if that is unknown.
    var seconds: UInt64 = 0
    var failedRequests: UInt64 = 0
    /// Of two copies, the one with the later revision counts.
    var revised = UnixTime.zero
    var isOpen = true
    var alert = Alert.quiet

    var tokenEnd: UnixTime { since + .seconds(Int64(seconds)) }

    /// The event that began its current state.
    func event(_ key: Key) -> EventDocument {
        var event = EventDocument(at: since, number: key.digest &+ (isOpen ? 0 : 1))
        event.subject = VisibleText.escaping(key.subject)
        switch key.topic {
        case .outage: event.kind = isOpen ? .offline : .online
        case .failing: event.kind = isOpen ? .failing : .recovered
        case .slow: event.kind = isOpen ? .slow : .recovered
        case .problem, .token, .message: event.kind = isOpen ? .problem : .solved
        }
        event.cause = cause
        event.detail = text
        if seconds > 0 { event.seconds = seconds }
        if key.topic == .failing || event.kind == .online { event.failedRequests = failedRequests }
        return event
    }

    // MARK: In the file and between nodes

    func json(_ key: Key) -> JSONValue {
        let texts: [String] = [key.topic.rawValue, key.subject, key.variant, share, cause, text]
        let numbers: [Int64] = [
            since.milliseconds, Int64(clamping: seconds), Int64(clamping: failedRequests), revised.milliseconds, isOpen ? 1 : 0,
            alert.rawValue,
        ]
        return .array(texts.map { JSONValue.string($0) } + numbers.map { JSONValue.integer($0) })
    }

    static func read(_ json: JSONValue) -> (key: Key, condition: Condition)? {
        let texts = json.allStrings
        let numbers = (json.array ?? []).compactMap(\.integer).map { min(max($0, 0), 1 << 46) }
        guard texts.count >= 6, numbers.count >= 6, let topic = Topic(rawValue: texts[0]) else { return nil }
        var condition = Condition(share: texts[3], cause: texts[4], text: texts[5], since: UnixTime.zero + .milliseconds(numbers[0]))
        condition.seconds = UInt64(numbers[1])
        condition.failedRequests = UInt64(numbers[2])
        condition.revised = UnixTime.zero + .milliseconds(numbers[3])
        condition.isOpen = numbers[4] == 1
        condition.alert = Alert(rawValue: numbers[5]) ?? .quiet
        return (Key(topic, texts[1], texts[2]), condition)
    }
}

extension EventDocument {
    /// `number` tells the events of one millisecond apart.
    init(at time: UnixTime, number: UInt64) {
        self.init()
        id = Self.firstID(at: time) + Self.digits(number)
        self.time = DateTime(time)
    }

    /// Sorts before the IDs of that time, and after all earlier ones.
    static func firstID(at time: UnixTime) -> String { digits(UInt64(clamping: time.milliseconds)) }

    private static func digits(_ number: UInt64) -> String {
        Hex.encode((0..<6).reversed().map { (place: Int) in UInt8(truncatingIfNeeded: number >> (8 * place)) })
    }
}
