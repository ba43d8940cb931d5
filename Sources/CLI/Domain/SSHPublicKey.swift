// Reads a user's public SSH key, in the format of OpenSSH or of PuTTY (RFC 4716). Pure.
//
// sshd skips a damaged key in silence, so the key is decoded here (RFC 4253 section 6.6), where the operator can still ask for it again.

internal import PikoMemory
internal import PikoText

/// One public key.
struct SSHPublicKey: Equatable {
    enum Problem: String, Error {
        case notOneKey = "is not one public SSH key; pass a file such as id_ed25519.pub, or one from PuTTYgen's \"Save public key\""
        case isPrivate = "is a private key, which its owner must not share; ask for a new key's .pub file, or PuTTYgen's public key"
        case damaged = "is damaged, perhaps cut short or wrapped on its way; ask for the key as a file"
        case unsupported = "is a certificate, a DSA key or an RSA key below 1024 bits; ask for a key from ssh-keygen -t ed25519"
    }

    /// The type and the data, as authorized_keys has them. The file's comment is left out.
    let text: String

    init(file: [UInt8]) throws(Problem) {
        // Windows writes byte order marks, and PowerShell redirects as UTF-16. The key itself is ASCII.
        let plain = file.drop { $0 >= 0x80 }.filter { $0 != 0 }
        let lines = String(decoding: plain, as: UTF8.self).split(whereSeparator: \.isNewline)
            .map { $0.split(whereSeparator: \.isWhitespace) }.filter { !$0.isEmpty }
        guard let first = lines.first else { throw .notOneKey }
        if first[0].hasPrefix("PuTTY-User-Key-File") || (first[0].hasPrefix("----") && first.contains("PRIVATE")) { throw .isPrivate }
        let isWrapped = first.joined(separator: " ") == "---- BEGIN SSH2 PUBLIC KEY ----"
        guard isWrapped || (first.count >= 2 && Self.isType(first[0])) else { throw .notOneKey }
        let data = isWrapped ? try Self.body(of: lines.map { $0.joined(separator: " ") }) : String(first[1])
        let type = try Self.checkedType(of: Array(data.utf8))
        guard isWrapped || first[0] == type else { throw .damaged }
        guard isWrapped || lines.count == 1 else { throw .notOneKey }
        text = "\(type) \(data)"
    }

    private static func isType(_ word: Substring) -> Bool {
        ["ssh-", "ecdsa-", "sk-"].contains(where: word.hasPrefix) && word.utf8.allSatisfy { ASCII.isAlphanumeric($0, or: "-@.") }
    }

    /// The Base64 text between the markers. A header has a colon, and a final backslash continues it.
    private static func body(of lines: [String]) throws(Problem) -> String {
        guard let end = lines.firstIndex(of: "---- END SSH2 PUBLIC KEY ----") else { throw .damaged }
        guard end == lines.count - 1 else { throw .notOneKey }
        return (1..<end).filter { !lines[$0].contains(":") && !lines[$0 - 1].hasSuffix("\\") }.map { lines[$0] }.joined()
    }

    private static func checkedType(of data: [UInt8]) throws(Problem) -> String {
        guard var rest = Base64.standard.decode(data.span)?[...] else { throw .damaged }
        let type = String(decoding: try takeField(&rest), as: UTF8.self)
        if type == "ssh-dss" || type.hasSuffix("-cert-v01@openssh.com") { throw .unsupported }
        var sizes: [Int] = []
        while !rest.isEmpty { sizes.append(try takeField(&rest).count) }
        let isWhole =
            switch type {
            case "ssh-rsa": sizes.count == 2
            case "ssh-ed25519": sizes == [32]
            case "ecdsa-sha2-nistp256": sizes == [8, 65]
            case "ecdsa-sha2-nistp384": sizes == [8, 97]
            case "ecdsa-sha2-nistp521": sizes == [8, 133]
            case "sk-ssh-ed25519@openssh.com": sizes.dropLast() == [32]
            case "sk-ecdsa-sha2-nistp256@openssh.com": sizes.dropLast() == [8, 65]
            // A newer sshd may know more types.
            default: isType(type[...]) && !sizes.isEmpty
            }
        guard isWhole else { throw .damaged }
        // The modulus starts with a zero byte if its highest bit is set.
        if type == "ssh-rsa", sizes[1] <= 128 { throw .unsupported }
        return type
    }

    private static func takeField(_ rest: inout ArraySlice<UInt8>) throws(Problem) -> ArraySlice<UInt8> {
        let size = rest.prefix(4).reduce(0) { $0 << 8 | Int($1) }
        guard size <= rest.count - 4 else { throw .damaged }
        defer { rest = rest.dropFirst(4 + size) }
        return rest.dropFirst(4).prefix(size)
    }
}
