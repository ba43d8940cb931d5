// A document that a worker serves on the admin port.

import PikoControl
package import PikoJSON

/// An answer to a worker that asks for a report.
package struct Report {
    package var status: UInt16
    package var body: [UInt8] = []

    /// A body that is longer is not sent.
    package static let bodyBytesMax = 16 << 20
    /// A report on a node with more entries is not even made: the node's whole work would wait for it.
    package static let entriesMax = 100_000
    /// Messages that wait for a worker beyond which it gets no report.
    package static let waitingMax = 1_024

    package init(status: UInt16) { self.status = status }

    package init(status: UInt16 = 200, _ value: JSONValue) {
        self.status = status
        body = value.documentBytes
    }

    package static let tooLong = failure(507, "the report is too long")
    package static let busy = failure(503, "too many status requests at once; try again")

    package static func failure(_ status: UInt16, _ text: String) -> Report {
        Report(status: status, .object([JSONMember("error", .string(text))]))
    }

    /// Sends it in pages.
    package func send(to link: WorkerLink, request: UInt64) {
        guard body.count <= Self.bodyBytesMax else { return Self.tooLong.send(to: link, request: request) }
        for start in stride(from: 0, to: max(body.count, 1), by: ControlLimits.reportBytesMax) {
            let end = min(start + ControlLimits.reportBytesMax, body.count)
            link.send(.reportPage(request: request, status: status, bytes: Array(body[start..<end]), last: end == body.count))
        }
    }
}

extension WorkerLink {
    /// Whether the worker is too far behind for messages that can be left out.
    package var isBacklogged: Bool { waitingCount > Report.waitingMax }
}
