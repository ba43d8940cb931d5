// The vocabulary of /api/v1: routes, answers and errors. Sources/CAssets/page/openapi.json describes the routes to users.

import PikoControl
import PikoJSON
import PikoRecords
import PikoTelemetry

/// One method at one path.
struct APIRoute {
    /// Throws before it changes anything, or calls the request's `reply` once.
    typealias Handler = (APIRequest) throws -> Void

    let method: String
    /// The path's segments below the root. "*" stands for a name.
    let pattern: [String]
    let standing: APICall.Standing
    /// The audit log's word for a change. Nil for a route that only reads.
    let action: String?
    let handler: Handler

    init(get path: String, for standing: APICall.Standing = .reader, _ handler: @escaping Handler) {
        (method, pattern, action) = ("GET", path.split(separator: "/").map(String.init), nil)
        (self.standing, self.handler) = (standing, handler)
    }

    init(_ method: String, _ path: String, action: String, for standing: APICall.Standing = .admin, _ handler: @escaping Handler) {
        (self.method, pattern, self.action) = (method, path.split(separator: "/").map(String.init), action)
        (self.standing, self.handler) = (max(standing, .admin), handler)
    }

    func matches(_ segments: [String]) -> Bool { pattern.elementsEqual(segments) { $0 == "*" ? !$1.isEmpty : $0 == $1 } }
}

/// A part of the node that serves routes.
protocol APIResource {
    var routes: [APIRoute] { get }
}

/// Why a request was refused.
struct APIError: Error, Equatable {
    var status: UInt16
    var field: String?
    var message: String

    init(_ status: UInt16, _ message: String) { (self.status, self.message) = (status, message) }

    init(_ status: UInt16 = 400, field: String, _ problem: String) {
        (self.status, self.field, message) = (status, field, "\(field): \(problem)")
    }
}

/// A response.
struct APIAnswer {
    var status: UInt16
    var body: JSONValue
    /// One header line, or empty.
    var header: String
    /// For the audit log: what the request's path does not tell. Never a secret.
    var detail = ""

    init(_ body: JSONValue, status: UInt16 = 200, detail: String = "") {
        (self.status, self.body, self.detail) = (status, body, detail)
        header = body["revision"]?.string.map { "ETag: \"\($0)\"" } ?? ""
    }

    init(_ error: APIError) {
        self.init(JSONValue(fields: ["error": .string(error.message), "field": error.field.map { .string($0) }]), status: error.status)
        if status == 401 { header = "WWW-Authenticate: Bearer" }
    }

    /// The answer to a write of records.
    init(_ body: JSONValue = .object([]), status: UInt16 = 200, detail: String = "", after outcome: WriteOutcome) {
        if let refusal = outcome.refusal {
            self.init(APIError(409, "\(refusal)"))
        } else {
            self.init(body, status: status, detail: detail)
            arrived(at: outcome.confirmed, unreachable: outcome.unreachable, failure: outcome.failure)
        }
    }

    /// Adds which nodes have the change.
    mutating func arrived(at confirmed: [String], unreachable: [String] = [], failure: String? = nil) {
        let nodes = JSONValue(fields: [
            "confirmed": JSONValue(strings: confirmed), "unreachable": JSONValue(strings: unreachable), "failure": .text(failure),
        ])
        body = body.updating(fields: ["nodes": nodes])
        if failure != nil { status = 202 }
    }
}

extension JSONValue {
    /// RFC 3339, or null.
    static func time(_ unixSeconds: UInt64?) -> JSONValue { .text(unixSeconds.map { Timestamp.text(unixSeconds: $0) }) }
}
