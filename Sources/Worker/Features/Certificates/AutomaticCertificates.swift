// The certificates that the supervisor has ordered, and the answers to the CA's challenges. A certificate stays PEM text until a client
// asks for its name, so thousands of them cost a worker no time at its start.

import PikoBase
import PikoControl
import PikoCrypto
import PikoMemory
import PikoReactor
import PikoText

/// A worker's table of managed names.
final class AutomaticCertificates {
    /// What a name's handshake can use.
    enum Choice {
        case certificate(LazyCertificate)
        case ordering
        case nothing
    }

    private struct Entry {
        var pem: SecretBytes?
        var certificate: LazyCertificate?
        var notAfter: Int64 = 0
        var orderingUntil: Int64 = 0
        /// For the name's agents: why the last order failed.
        var reason = ""
    }

    /// Called after each batch of updates.
    var changed: () -> Void = {}
    private(set) var mainName = ""
    private var entries: [String: Entry] = [:]
    private var httpAnswers: [String: [UInt8]] = [:]
    private var tlsAnswers: [String: SecretBytes] = [:]

    /// Applies the updates in a memory file. False if the file did not arrive, or can't be read.
    @discardableResult
    func take(_ file: consuming OwnedDescriptor?, _ length: UInt64) -> Bool {
        var buffer = ByteBuffer()
        defer {
            var span = buffer.mutableSpan
            SecretBytes.wipe(&span)
        }
        CredentialBundle.makeRoom(min(Int(clamping: length), CertificateUpdate.fileBytesMax), in: &buffer)
        guard let file, (try? MemoryFile.read(file.raw, bytesMax: CertificateUpdate.fileBytesMax, into: &buffer)) != nil
        else { return false }
        for update in (try? CertificateUpdate.all(in: buffer.span)) ?? [] { apply(update, buffer.span.extracting(update.value)) }
        changed()
        return true
    }

    private func apply(_ update: CertificateUpdate, _ value: Span<UInt8>) {
        switch update.kind {
        case .certificate:
            // The supervisor repeats certificates from time to time.
            let pem = SecretBytes(copying: value)
            if entries[update.name]?.pem?.isSame(as: pem) != true {
                entries[update.name] = Entry(pem: pem, certificate: LazyCertificate(keyAndChain: pem), notAfter: update.time)
            }
            entries[update.name]?.orderingUntil = 0
        case .ordering:
            entries[update.name, default: Entry()].orderingUntil = update.time
            entries[update.name]?.reason = String(decoding: [UInt8](copying: value), as: UTF8.self)
        case .forgotten: entries[update.name] = nil
        case .main: mainName = update.name
        case .noCertificates: entries = [:]
        case .noChallenges: (httpAnswers, tlsAnswers) = ([:], [:])
        case .httpChallenge: httpAnswers[update.name] = [UInt8](copying: value)
        case .tlsChallenge: tlsAnswers[update.name] = SecretBytes(copying: value)
        }
    }

    func manages(_ name: String) -> Bool { entries[name] != nil || entries[Wildcard.oneLabel(covering: name)] != nil }

    /// When the name's best certificate ends, and why its last order failed. The reason is nil if the name is not managed.
    func status(of name: String) -> (notAfter: Int64, reason: String?) {
        // No wildcard helps a label that DNS can't carry.
        guard name.utf8.prefix(while: { $0 != UInt8(ascii: ".") }).count <= 63 else { return (0, nil) }
        let candidates = [name, Wildcard.oneLabel(covering: name)].compactMap { entries[$0] }
        return (candidates.map(\.notAfter).max() ?? 0, candidates.first?.reason)
    }

    /// An expired certificate is the last resort: the client can then say what is wrong, and our own clock may be the wrong one.
    func choice(for name: String, mayWait: Bool) -> Choice {
        let now = Int64(SystemClock.unixSeconds)
        let candidates = [name, Wildcard.oneLabel(covering: name)].compactMap { entries[$0] }
        if let valid = candidates.first(where: { $0.notAfter > now })?.certificate { return .certificate(valid) }
        if mayWait, candidates.contains(where: { $0.orderingUntil > now }) { return .ordering }
        if let main = challengeFallback(for: name) { return .certificate(main) }
        return candidates.compactMap(\.certificate).first.map { .certificate($0) } ?? .nothing
    }

    /// The domain's certificate, while the name has an open HTTP challenge. A CDN may redirect the CA to HTTPS, and take any
    /// certificate from its origin. The challenge needs that handshake.
    func challengeFallback(for name: String) -> LazyCertificate? {
        guard name != mainName, hasHTTPChallenge(for: name) else { return nil }
        guard case .certificate(let main) = choice(for: mainName, mayWait: false) else { return nil }
        return main
    }

    private func hasHTTPChallenge(for host: String) -> Bool { httpAnswers.keys.contains { $0.hasPrefix("\(host)/") } }

    func httpAnswer(host: String, token: String) -> [UInt8]? { httpAnswers["\(host)/\(token)"] }

    func challengeContext(_ name: String) -> TLSContext? {
        let context = tlsAnswers[name].flatMap { try? ACMECrypto.context($0, name: "challenge") }
        context?.answerOnlyChallenges()
        return context
    }
}
