// The cause of a request's failure, as far as its end alone tells it.

import PikoBase
import PikoTransport
import Testing

@Suite struct ExchangeSummaryTests {
    struct Row: Sendable {
        var outcome: ExchangeOutcome
        var status: Int
        var isCut = false
        var isInvalid = false
        var cause: FailureCause?
        var expected: FailureCause?
    }

    static let rows = [
        Row(outcome: .completed, status: 200), Row(outcome: .completed, status: 404),
        Row(outcome: .completed, status: 500, expected: .serviceError), Row(outcome: .completed, status: 503, expected: .serviceError),
        Row(outcome: .client, status: 0, expected: .clientLeft), Row(outcome: .client, status: 200, isCut: true, expected: .clientLeft),
        Row(outcome: .service, status: 200, isCut: true, expected: .serviceDisconnected),
        Row(outcome: .service, status: 502, isInvalid: true, expected: .invalidResponse),
        Row(outcome: .gateway, status: 200, isCut: true, cause: .draining, expected: .draining),
        Row(outcome: .gateway, status: 408, expected: .clientTimeout),
        Row(outcome: .gateway, status: 400, expected: .invalidRequest), Row(outcome: .gateway, status: 200),
        // A byte stream ends as either side likes.
        Row(outcome: .service, status: 101), Row(outcome: .client, status: 101),
        // What was found where it failed says more.
        Row(outcome: .gateway, status: 502, cause: .noAgent, expected: .noAgent),
        Row(outcome: .completed, status: 504, cause: .serviceTimeout, expected: .serviceTimeout),
    ]

    @Test(arguments: rows) func namesTheCause(_ row: Row) {
        var summary = ExchangeSummary()
        summary.outcome = row.outcome
        summary.status = row.status
        summary.wasCut = row.isCut
        if row.isInvalid { summary.reason = "invalid status line" }
        summary.cause = row.cause
        #expect(summary.failure == row.expected)
    }
}
