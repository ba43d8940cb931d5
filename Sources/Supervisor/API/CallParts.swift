// Joins the parts in which a worker sends a long API call. A worker sends all parts of a call in a row. Does no I/O.

import PikoControl

/// The unfinished body of each worker.
struct CallParts<Sender: AnyObject> {
    enum Outcome: Equatable {
        case whole(APICall)
        case waiting
        /// The first parts went to the program before an upgrade.
        case broken
    }

    private struct Start {
        weak var sender: Sender?
        let number: UInt64
        var body: [UInt8] = []
    }

    private var starts: [Start] = []

    mutating func add(_ part: APICall, number: UInt64, from sender: Sender) -> Outcome {
        let earlier = part.offset == 0 ? nil : starts.first { $0.sender === sender && $0.number == number }
        starts.removeAll { $0.sender == nil || $0.sender === sender }
        var start = earlier ?? Start(sender: sender, number: number)
        guard part.offset == start.body.count, part.offset + part.body.count <= part.bodyLimit else {
            return part.hasMore ? .waiting : .broken
        }
        start.body += part.body
        if part.hasMore {
            starts.append(start)
            return .waiting
        }
        var call = part
        call.offset = 0
        call.body = start.body
        return .whole(call)
    }
}
