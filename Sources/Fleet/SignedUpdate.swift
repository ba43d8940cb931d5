// An update as it travels in an order, and as a device stores it.

import PikoText

/// A text and its signature. Neither has been checked.
public struct SignedUpdate: Equatable, Sendable {
    /// The length of an Ed25519 signature.
    public static let signatureBytes = 64

    /// The source of an `UpdateText`.
    public var text: String
    public var signature: [UInt8]

    public init(text: String, signature: [UInt8]) {
        self.text = text
        self.signature = signature
    }

    /// A device's file `kept`: a line with the signature in hex, and then the text. Every version must be able to read it.
    public var stored: [UInt8] { Array("\(Hex.encode(signature))\n\(text)".utf8) }

    public init?(stored bytes: [UInt8]) {
        guard let end = bytes.firstIndex(of: 0x0A), let signature = Hex.decode(bytes[..<end]) else { return nil }
        self.init(text: String(decoding: bytes[(end + 1)...], as: UTF8.self), signature: signature)
    }
}
