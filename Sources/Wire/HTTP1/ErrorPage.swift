// The HTML page that a browser gets in place of a JSON error.

import PikoBase
import PikoMemory

/// A template for that page.
public struct ErrorPage: Sendable {
    private enum Blank: String, CaseIterable {
        case status = "{{status}}"
        case title = "{{title}}"
        case message = "{{message}}"
        case detail = "{{detail}}"
        case requestID = "{{request_id}}"
    }

    /// Each text is followed by its blank. Values are never searched for further blanks.
    private var parts: [(text: [UInt8], blank: Blank?)] = []

    /// An empty template stands for the built-in one.
    public init(template: String) {
        var rest = Array((template.isEmpty ? Self.builtIn : template).utf8)[...]
        var text: [UInt8] = []
        while let byte = rest.first {
            let blank = byte == UInt8(ascii: "{") ? Blank.allCases.first { rest.starts(with: $0.rawValue.utf8) } : nil
            rest = rest.dropFirst(blank?.rawValue.utf8.count ?? 1)
            if blank == nil { text.append(byte) } else { parts.append((exchange(&text, with: []), blank)) }
        }
        parts.append((text, nil))
    }

    /// Whether the request is a browser's navigation: its Accept field starts with HTML.
    public static func isWanted(_ request: borrowing Head, _ bytes: Span<UInt8>) -> Bool {
        for field in request.fields where equalsIgnoringCase(bytes, field.name, "accept") {
            var types = ListElements(field.value)
            guard let first = types.next(bytes), equalsIgnoringCase(bytes, first, "text/html") else { return false }
            // Java's HttpURLConnection sends "text/html, image/gif" by default.
            guard let second = types.next(bytes) else { return true }
            return !equalsIgnoringCase(bytes, second, "image/gif")
        }
        return false
    }

    /// The page for an error. `requestID` may come from the client.
    public func html(_ error: HTTPError, requestID: [UInt8]) -> [UInt8] {
        let (title, message) = Self.words(status: error.status, cause: error.cause)
        var page: [UInt8] = []
        for (text, blank) in parts {
            page += text
            switch blank {
            case .status: page += "\(error.status)".utf8
            case .title: page += title.utf8
            case .message: page += message.utf8
            case .detail: page += Self.escaped(Array((error.hint.map { "\(error.reason): \($0)" } ?? "\(error.reason)").utf8))
            case .requestID: page += requestID.isEmpty ? Array("none".utf8) : Self.escaped(requestID)
            case nil: break
            }
        }
        return page
    }

    private static func words(status: Int, cause: FailureCause?) -> (title: String, message: String) {
        switch (status, cause) {
        case (_, .noAgent): ("This site is offline", "Nothing is connected at this address. Check the address, or try again later.")
        case (_, .loginRequired): ("You need to log in", "Open the site again to log in.")
        case (_, .bodyLimit): ("This upload is too large", "Send less data, or ask the owner of the site to raise the limit.")
        case (504, _): ("This site took too long to answer", "Try again in a moment.")
        case (401, _), (403, _): ("You cannot open this site", "Ask the owner of the site for access.")
        case (429, _): ("This site is busy", "It gets too many requests. Try again in a moment.")
        case (..<500, _): ("This request is not valid", "Check the address and try again.")
        default: ("This site is not available", "Try again in a moment. If the problem stays, tell the owner of the site.")
        }
    }

    /// Safe in an element, a quoted attribute and a script's string.
    private static func escaped(_ text: [UInt8]) -> [UInt8] {
        text.flatMap { "&<>\"'`\\".utf8.contains($0) ? Array("&#\($0);".utf8) : [$0] }
    }

    private static let builtIn: String = """
        <!doctype html>
        <html lang="en">
        <meta charset="utf-8">
        <meta name="viewport" content="width=device-width, initial-scale=1">
        <link rel="icon" href="data:,">
        <title>{{title}}</title>
        <style>
        :root { color-scheme: light dark }
        body { font: 1.05rem/1.5 system-ui, sans-serif; max-width: 34rem; margin: 18vh auto 0; padding: 0 1.5rem }
        h1 { font-size: 1.75rem; line-height: 1.2; margin: 0 }
        footer { margin-top: 2rem; padding-top: 1rem; border-top: 1px solid #8885; font-size: .85rem; opacity: .75 }
        code { overflow-wrap: anywhere; user-select: all }
        </style>
        <h1>{{title}}</h1>
        <p>{{message}}</p>
        <footer>Error {{status}}: {{detail}}<br>Request ID: <code>{{request_id}}</code></footer>
        </html>

        """
}
