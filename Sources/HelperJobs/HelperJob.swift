// Jobs that have one answer. The supervisor starts `piko WORD ARGUMENT… MILLISECONDS USER`. The helper writes a status byte to
// descriptor 3, followed by its result or an error message, and exits.
//
// The supervisor starts whichever `piko` is installed, so both sides must also understand the release before and after them.

package protocol HelperJob {
    static var word: String { get }
    /// The largest result.
    static var bytesMax: Int { get }
    var arguments: [String] { get }
    /// Unlike arguments, variables may hold secrets.
    var environment: [String: String] { get }
}

/// The first byte of an answer.
package enum HelperStatus {
    package static let found = UInt8(ascii: "K")
    package static let failed = UInt8(ascii: "E")
}

/// Fetches a key set. The result is the document.
package struct KeySetJob: HelperJob {
    package static let word = "fetch-key-set"
    package static let bytesMax = 262_144
    package let url: String
    /// Whether the host must have a public address. An older helper refuses the extra argument.
    package let isPublicOnly: Bool
    package static let publicMark = "public"

    package init(url: String, isPublicOnly: Bool = false) { (self.url, self.isPublicOnly) = (url, isPublicOnly) }

    package var arguments: [String] { isPublicOnly ? [url, Self.publicMark] : [url] }
    package var environment: [String: String] { [:] }
}
