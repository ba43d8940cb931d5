// Conditional requests (RFC 9110 section 13). Pure.

internal import PikoMemory
internal import PikoWire

/// What identifies one version of a file. A listing has neither validator.
struct Validators {
    /// A strong entity tag with its quotes, and without commas or spaces.
    var tag: String?
    /// In seconds since 1970.
    var modified: Int64?

    var fields: [String] { (tag.map { ["ETag: \($0)"] } ?? []) + (modified.map { ["Last-Modified: \(Self.date($0))"] } ?? []) }

    static func date(_ seconds: Int64) -> String {
        var text = ByteBuffer()
        HTTPDate.write(seconds, into: &text)
        return String(decoding: [UInt8](copying: text.span), as: UTF8.self)
    }

    /// 200, 304 or 412 for a GET or HEAD, in the order of section 13.2.2. `headers` has its names in lower case.
    func status(_ headers: [String: String]) -> Int {
        let isExpected = matches(headers["if-match"], weakly: false) ?? isUnmodified(since: headers["if-unmodified-since"])
        if isExpected == false { return 412 }
        let isKnown = matches(headers["if-none-match"], weakly: true) ?? isUnmodified(since: headers["if-modified-since"])
        return isKnown == true ? 304 : 200
    }

    /// Whether an If-Range header, or its absence, lets the client have a part.
    func permitsRange(_ condition: String?) -> Bool {
        guard let condition else { return true }
        return condition == tag || modified != nil && HTTPDate.seconds(of: condition) == modified
    }

    private func matches(_ list: String?, weakly: Bool) -> Bool? {
        guard let list else { return nil }
        let tags = list.split { ", \t".contains($0) }
        return list == "*" || tags.contains { String($0.dropFirst(weakly && $0.hasPrefix("W/") ? 2 : 0)) == tag }
    }

    /// Nil if the condition must be ignored.
    private func isUnmodified(since date: String?) -> Bool? {
        guard let modified, let date, let limit = HTTPDate.seconds(of: date) else { return nil }
        return modified <= limit
    }
}
