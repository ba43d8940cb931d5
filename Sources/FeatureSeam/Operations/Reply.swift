// An operation's answer on its way back to an interface.

package import PikoDocuments
package import PikoJSON

/// A status and a body.
package struct Reply {
    package var status: UInt16
    package var body = JSONValue.null
    /// Long reports come as text, so that the supervisor need not parse them.
    private var text: [UInt8]?
    /// One header line, or empty.
    package var header = ""

    package init(_ body: JSONValue, status: UInt16 = 200) {
        self.status = status
        self.body = body
        if let revision = body["revision"]?.string { header = "ETag: \"\(revision)\"" }
    }

    package init(_ refusal: Refusal) {
        self.init(ErrorDocument(refusal).json, status: refusal.kind.rawValue)
        if refusal.kind == .unauthenticated { header = "WWW-Authenticate: Bearer" }
    }

    package init(_ report: Report) {
        status = report.status
        text = report.body
    }

    package var report: Report {
        var report = Report(status: status)
        report.body = text ?? body.documentBytes
        return report
    }
}
