// The HTML page that a browser gets in place of a JSON error.

import PikoBase
import PikoMemory
import PikoText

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
            case .detail: page += HTMLText.escape(error.hint.map { "\(error.reason): \($0)" } ?? "\(error.reason)").utf8
            case .requestID: page += requestID.isEmpty ? Array("none".utf8) : HTMLText.escape(bytes: requestID)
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
        case (404, _): ("There is no site at this address", "The server is running. Check the address, or ask the owner of the site.")
        case (..<500, _): ("This request is not valid", "Check the address and try again.")
        default: ("This site is not available", "Try again in a moment. If the problem stays, tell the owner of the site.")
        }
    }

    private static let builtIn: String = """
        \(OwnPage.start(title: "{{title}}", style: "code { overflow-wrap: anywhere; user-select: all }"))
        <p>{{message}}</p>
        <footer>Error {{status}}: {{detail}}<br>Request ID: <code>{{request_id}}</code></footer>
        </html>

        """
}
