// Makes a login provider's own words fit for the log.

import PikoConfig
import PikoText

package enum ProviderText {
    private static let bytesMax = 500

    /// Short, in printable ASCII, and without the secrets: some providers quote the code or token that they refuse.
    package static func shown(_ text: String, hiding secrets: [String] = []) -> String {
        // Shorter ones would also match ordinary words.
        let secrets = secrets.filter { $0.utf8.count >= 8 }.flatMap { [$0, PercentText.encode($0)] }
        var (rest, kept) = (Array(text.utf8)[...], [UInt8]())
        while let byte = rest.first, kept.count < bytesMax {
            if let secret = secrets.first(where: { rest.starts(with: $0.utf8) }) {
                kept += "***".utf8
                rest = rest.dropFirst(secret.utf8.count)
            } else {
                kept.append(byte < 0x7f ? max(byte, 0x20) : UInt8(ascii: "?"))
                rest = rest.dropFirst()
            }
        }
        return String(decoding: kept, as: UTF8.self)
    }
}
