// What nodes say to each other about records. A later version may append fields to a message.

/// A request or its answer.
enum RecordMessage: Equatable {
    /// Asks the receiver to store a write. The answer is `stored` or `failed`.
    case push([Record])
    case stored
    case failed(String)
    /// The sender's bucket digests. The answer is `hashes`.
    case compare([UInt64])
    case hashes([UInt64], clock: UInt64)
    /// Asks for the records with these hashes. The answer is `records`.
    case fetch([UInt64])
    /// Answers the first `covered` hashes. Records that have changed since are missing.
    case records([Record], covered: Int)

    static let fetchMax = 2_048

    init(_ bytes: [UInt8]) throws(MalformedRecords) {
        var reader = RecordReader(bytes)
        switch try reader.byte() {
        case 1: self = .push(try reader.records())
        case 2: self = .stored
        case 3: self = .failed(try reader.text(max: 8_192))
        case 4: self = .compare(try reader.numbers())
        case 5: self = .hashes(try reader.numbers(), clock: try reader.clock())
        case 6: self = .fetch(try reader.numbers())
        case 7: self = .records(try reader.records(), covered: try reader.count(max: Self.fetchMax))
        default: throw .invalid
        }
    }

    /// Reads the result of a call.
    init(answer: Result<[UInt8], CallFailure>) {
        switch answer {
        case .success(let bytes): self = (try? RecordMessage(bytes)) ?? .failed(Self.malformed)
        case .failure(let failure): self = .failed(failure.description)
        }
    }

    static let malformed = "a message about records is malformed"

    /// Why this is not the expected answer.
    var failure: String { if case .failed(let reason) = self { reason } else { Self.malformed } }

    var bytes: [UInt8] {
        var writer = RecordWriter(bytes: [tag])
        switch self {
        case .push(let records): writer.records(records)
        case .stored: break
        case .failed(let reason): writer.text(reason)
        case .compare(let numbers), .fetch(let numbers): writer.numbers(numbers)
        case .hashes(let hashes, let clock):
            writer.numbers(hashes)
            writer.number(clock)
        case .records(let records, let covered):
            writer.records(records)
            writer.count(covered)
        }
        return writer.bytes
    }

    private var tag: UInt8 {
        switch self {
        case .push: 1
        case .stored: 2
        case .failed: 3
        case .compare: 4
        case .hashes: 5
        case .fetch: 6
        case .records: 7
        }
    }
}
