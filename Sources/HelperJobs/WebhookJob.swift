// Posts one signed message to the operator's webhook. The result is empty.

/// The URL is a secret, so everything travels in variables. The signing key stays in the supervisor.
package struct WebhookJob: HelperJob {
    package static let word = "post-webhook"
    package static let bytesMax = 4_096

    package let url: String
    /// Header lines.
    package let fields: [String]
    package let body: String

    package init(url: String, fields: [String], body: String) {
        self.url = url
        self.fields = fields
        self.body = body
    }

    package init?(environment: [String: String]) {
        guard let url = environment["PIKO_POST_URL"], let fields = environment["PIKO_POST_FIELDS"], let body = environment["PIKO_POST_BODY"]
        else { return nil }
        self.init(url: url, fields: fields.split(separator: "\n").map { String($0) }, body: body)
    }

    package var arguments: [String] { [] }

    package var environment: [String: String] {
        ["PIKO_POST_URL": url, "PIKO_POST_FIELDS": fields.joined(separator: "\n"), "PIKO_POST_BODY": body]
    }
}
