// The key files that an invite takes. The system tests do the same with keys from ssh-keygen and PuTTYgen.

import PikoMemory
import Testing

@testable import PikoCLI

@Suite struct SSHPublicKeyTests {
    /// A key whose fields have these sizes.
    private func key(_ type: String, _ sizes: [Int]) -> String {
        let fields = [Array(type.utf8)] + sizes.map { [UInt8](repeating: 7, count: $0) }
        let bytes = fields.flatMap { field -> [UInt8] in [0, 0, UInt8(field.count >> 8), UInt8(field.count & 255)] + field }
        return "\(type) \(String(decoding: Base64.standard.encode(bytes), as: UTF8.self))"
    }

    private func read(_ text: String) -> String? { (try? SSHPublicKey(file: Array(text.utf8)))?.text }

    @Test(arguments: [
        ("ssh-ed25519", [32]), ("ssh-rsa", [3, 257]), ("ecdsa-sha2-nistp256", [8, 65]), ("sk-ssh-ed25519@openssh.com", [32, 4]),
        ("sk-ecdsa-sha2-nistp256@openssh.com", [8, 65, 4]),
    ])
    func everyCutAndEveryGapIsRefused(type: String, sizes: [Int]) {
        let whole = key(type, sizes)
        #expect(read(whole + " ada@laptop \"x\"\r\n") == whole)
        for place in type.count + 2..<whole.count {
            let (start, end) = (whole.prefix(place), whole.dropFirst(place))
            #expect(["\(start)", "\(start) \(end)", "\(start)\n\(end)", "\(start)\(end.dropFirst(4))"].compactMap(read).isEmpty)
        }
    }

    @Test func headersOfRFC4716AreSkipped() {
        let whole = key("ssh-ed25519", [32])
        let data = whole.dropFirst("ssh-ed25519 ".count)
        let start = "\u{feff}---- BEGIN SSH2 PUBLIC KEY ----\r\nComment: \"a \\\r\nb\"\r\n\(data.prefix(64))\r\n\(data.dropFirst(64))\r\n"
        let file = start + "---- END SSH2 PUBLIC KEY ----\r\n"
        #expect([file, start, file + file].map(read) == [whole, nil, nil])
    }

    @Test func eachRefusalHasItsReason() {
        let whole = key("ssh-ed25519", [32])
        let rows: [(String, SSHPublicKey.Problem)] = [
            ("", .notOneKey), ("ssh-ed25519", .notOneKey), ("no-pty \(whole)", .notOneKey), ("\(whole)\n\(whole)", .notOneKey),
            (whole + "\"", .damaged), ("ssh-rsa \(whole.dropFirst(12))", .damaged), ("ssh-rsa ////////", .damaged),
            ("-----BEGIN OPENSSH PRIVATE KEY-----", .isPrivate), ("PuTTY-User-Key-File-3: ssh-ed25519", .isPrivate),
            (key("ssh-dss", [1]), .unsupported), (key("ssh-rsa", [3, 65]), .unsupported),
            (key("ssh-ed25519-cert-v01@openssh.com", [32]), .unsupported),
        ]
        for (text, problem) in rows { #expect(throws: problem, "\(text)") { try SSHPublicKey(file: Array(text.utf8)) } }
    }
}
