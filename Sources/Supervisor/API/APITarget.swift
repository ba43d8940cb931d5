// The URL of a call to /api/v1.

import PikoControl
import PikoDocuments
import PikoText

/// The decoded path and query of a call.
struct APITarget: Equatable {
    private(set) var segments: [String] = []
    private(set) var query: [String: String] = [:]

    init(_ text: String) throws(Refusal) {
        func decoded(_ part: some StringProtocol) throws(Refusal) -> String {
            guard let text = PercentText.decode(String(part)) else { throw Refusal(.invalid, "the URL is not percent-encoded UTF-8") }
            return text
        }
        guard text.hasPrefix(APICall.root) else { return }
        let parts = text.dropFirst(APICall.root.count).split(separator: "?", maxSplits: 1, omittingEmptySubsequences: false)
        for segment in parts[0].split(separator: "/", omittingEmptySubsequences: false) { segments.append(try decoded(segment)) }
        for pair in parts.dropFirst().flatMap({ String($0).replacing("+", with: " ").split(separator: "&") }) {
            let name = pair.prefix { $0 != "=" }
            guard query.updateValue(try decoded(pair.dropFirst(name.count + 1)), forKey: try decoded(name)) == nil else {
                throw Refusal(field: String(name), "is given twice")
            }
        }
    }
}
