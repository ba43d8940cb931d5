// Reads and checks the files of `piko fleet apply` and `update`, so that a mistake reaches no device.

import PikoAuthentication
import PikoBase
import PikoConfig
import PikoCrypto
import PikoFleet
import PikoHelpers
import PikoJSON
import PikoReactor
import PikoTelemetry
import PikoText
import PikoTransport
import PikoTunnels
import PikoWire

enum RolloutFiles {
    static func listeners(in file: String) throws(CommandFailure) -> RolloutGoal {
        let bytes = SavedText.utf8(try read(file))
        do {
            _ = try PushedListeners(text: String(decoding: bytes, as: UTF8.self), name: file)
        } catch {
            throw CommandFailure("\(error)")
        }
        let text = String(decoding: bytes, as: UTF8.self)
        guard JSONValue.string(text).documentBytes.count <= PushedListeners.bytesMax else {
            throw CommandFailure("\(file): is too large; the limit is about \(PushedListeners.bytesMax / 1_024) KB")
        }
        return .listeners(file: text, digest: ListenerDigest.of(Array(text.utf8)))
    }

    static func update(in file: String, _ config: FleetToolConfig) throws(CommandFailure) -> RolloutGoal {
        let bytes = try read(file)
        let text: UpdateText
        do throws(UpdateText.Mistake) {
            text = try UpdateText(bytes)
        } catch {
            throw CommandFailure("\(file): \(error)")
        }
        let signature = try signature(of: file, at: config.signature.isEmpty ? file + ".sig" : config.signature)
        if !config.keys.isEmpty {
            let isSigned = try keys(in: config.keys).contains { $0.isValid(signature, by: .edDSA, for: bytes.span) }
            guard isSigned else { throw CommandFailure("\(file): no key in \(config.keys) has signed this text; sign it again") }
        }
        for program in text.programs { try check(url: program.url, in: file) }
        return .update(SignedUpdate(text: String(decoding: bytes, as: UTF8.self), signature: signature), text)
    }

    private static func read(_ file: String) throws(CommandFailure) -> [UInt8] {
        do throws(ConfigError) {
            return try FileArgument.read(file, bytesMax: ConfigFile.bytesMax).bytes
        } catch {
            throw CommandFailure(error.message)
        }
    }

    private static func signature(of file: String, at path: String) throws(CommandFailure) -> [UInt8] {
        do throws(CommandFailure) {
            let signature = try read(path)
            guard signature.count == SignedUpdate.signatureBytes else { throw CommandFailure("\(path): is not an Ed25519 signature") }
            return signature
        } catch {
            throw CommandFailure("\(error.message); make it with: openssl pkeyutl -sign -rawin -inkey KEY -in \(file) -out \(path)")
        }
    }

    private static func keys(in file: String) throws(CommandFailure) -> [VerificationKey] {
        let end = "-----END PUBLIC KEY-----"
        let blocks = String(decoding: try read(file), as: UTF8.self).pieces(between: end).dropLast()
        let keys = blocks.compactMap { try? VerificationKey(pem: Array($0.utf8) + end.utf8) }
        guard keys.contains(where: { $0.kind == .ed25519 }) else {
            throw CommandFailure("\(file): has no public Ed25519 key; make one with: openssl pkey -in KEY -pubout")
        }
        return keys
    }

    /// Devices may reach a host that this machine can't, so only a clear answer refuses the URL.
    private static func check(url text: String, in file: String) throws(CommandFailure) {
        guard let url = FetchURL(text) else { throw CommandFailure("\(file): line 1: \(text) is not a valid URL") }
        var trail = DownloadTrail(url)
        do {
            while true {
                let (response, sender) = try firstByte(at: trail)
                guard DownloadTrail.isRedirect(response.status) else { return try judge(response.status, of: text) }
                try trail.follow(response.header("location"), from: sender)
            }
        } catch {
            if let refusal = error as? DownloadTrail.Refusal { throw CommandFailure("\(file): \(text): \(refusal.reason)") }
            if let failure = error as? CommandFailure { throw CommandFailure("\(file): \(failure.message)") }
            if let failure = error as? RequestFailure, case .dial(.refused(let reason)) = failure {
                throw CommandFailure("\(file): \(text): \(reason)")
            }
            Output.complain("warning: cannot check \(text) from this machine: \(Diagnosis.plain("\(error)"))\n")
        }
    }

    private static func judge(_ status: Int, of url: String) throws(CommandFailure) {
        let answer = "\(url) answers \(status)"
        switch status {
        case 206: return
        case 200: throw CommandFailure("\(answer): \(DownloadTrail.noRanges)")
        case 401: throw CommandFailure("\(answer), and devices send no credentials; make the folder public")
        case 300..<400, 404, 410: throw CommandFailure("\(answer); put the program there, or sign another URL")
        default: Output.complain("warning: \(answer) to this machine\n")
        }
    }

    /// Returns as soon as the head has arrived, because a server without ranges sends the whole program.
    private static func firstByte(at trail: DownloadTrail) throws -> (ClientResponse, sender: IPAddress?) {
        let server = trail.url.server
        var client = try BlockingClient(within: .seconds(5), bytesMax: UpdateText.programBytesMax)
        client.isPublicOnly = trail.isPublicOnly
        let channel = try client.connect(to: server, tls: server.isSecure ? try TLSContext(clientTrusting: .system) : nil)
        defer { channel.abort() }
        let sender = channel.peer?.ip
        let http = HTTPClient(client.loop, deadline: client.deadline, bytesMax: UpdateText.programBytesMax)
        http.headBytesMax = DownloadTrail.headBytesMax
        http.isEnough = { _ in true }
        let fields = ["User-Agent: piko/\(BuildInfo.version)", "Range: bytes=0-0"]
        return (try http.wait(for: ClientRequest(.get, trail.url.target, host: server.authority, fields: fields), over: channel), sender)
    }
}
