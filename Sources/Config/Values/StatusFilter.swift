// The FILTER of `piko status`: a text that an endpoint's whole name contains, in any case. The command and the server both check it.

import PikoText

package enum StatusFilter {
    private static let bytesMax = 128

    /// What is wrong with the text, or nil.
    package static func problem(of text: String) -> String? {
        let isPlain = text.utf8.count <= bytesMax && text.utf8.allSatisfy { ASCII.isAlphanumeric($0, or: "-._~/:@") }
        return isPlain ? nil : "is not a part of an endpoint's name; write a text without *, such as acme/box"
    }

    package static func matches(_ name: String, filter: String) -> Bool {
        filter.isEmpty || ASCII.lowercased(name.utf8).firstRange(of: ASCII.lowercased(filter.utf8)) != nil
    }
}
