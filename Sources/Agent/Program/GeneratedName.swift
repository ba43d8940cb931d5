// The endpoint name for `piko agent http ADDR`. Two agents with one name would share requests, so it derives from a private random seed.

internal import Glibc
internal import PikoAuthentication
internal import PikoConfig
internal import PikoCrypto
internal import PikoReactor
internal import PikoText

/// Generates endpoint names.
enum GeneratedName {
    private static let words: [Substring] = "ash birch cedar elm fern fir hazel iris ivy lily maple moss oak pine reed sage".split(
        separator: " ")
    private static let alphabet: [Character] = Array("abcdefghijkmnpqrstuvwxyz23456789")
    static let seedFile = "name-seed"
    private static let seedBytes: Int = 32
    /// Starts every new seed. Stored seeds without it keep one name for each spelling, because users have published those.
    static let seedMark = Array("piko-v2:".utf8)

    /// Five bits of each byte, as letters and digits that don't look alike.
    static func letters(_ bytes: some Sequence<UInt8>) -> String { String(bytes.map { alphabet[Int($0 & 31)] }) }

    /// One spelling for a port of this machine. Each other name would cost another certificate.
    static func spelling(of service: String, seed: [UInt8]) -> String {
        let address = service.hasPrefix("http://") ? service.dropFirst(7).dropLast(service.hasSuffix("/") ? 1 : 0) : service[...]
        let parts = address.lowercased().split(separator: ":" as Character, omittingEmptySubsequences: false)
        guard seed.starts(with: seedMark), parts.count == 2, ["", "localhost", "127.0.0.1"].contains(parts[0]), let port = UInt16(parts[1])
        else { return service }
        return String(port)
    }

    /// A word and 65 random bits.
    static func name(seed: [UInt8], service: String) -> String {
        let code: [UInt8] = MessageAuthentication(key: seed).code(for: service.utf8Span.span)
        return "\(words[Int(code[0]) % words.count])-\(letters(code[1...13]))"
    }

    /// One port gets a different name for each protocol.
    static func name(seed: [UInt8], service: String, sharedBy command: Invocation) -> String {
        let spelled = spelling(of: service, seed: seed)
        return name(seed: seed, service: command.command == .agentTCP ? "\(command.path.last ?? "") \(spelled)" : spelled)
    }

    /// Adapts a generated name to the endpoints that a token permits, by putting one of the token's prefixes in front.
    static func name(_ name: String, within permission: EndpointPermission?) throws(ProgramError) -> String {
        guard let permission, let permitted: [String] = permission.names, !permission.permits(Array(name.utf8)) else { return name }
        let prefixes: [String] = permitted.compactMap(Wildcard.prefix)
        // An exact name is not taken silently: another agent may serve it, and the two would share its requests.
        guard let prefix: String = prefixes.first(where: { !$0.contains(".") }) ?? prefixes.first else {
            let names: String = TerminalText.safe(permitted.prefix(5).joined(separator: ", ")) + (permitted.count > 5 ? ", ..." : "")
            throw ProgramError("the token permits only \(names); pass the endpoint's name: piko agent http NAME ADDR")
        }
        // The name must fit into one label of a host name. The word is only there for people.
        return prefix + (prefix.utf8.count + name.utf8.count > 63 ? String(name.drop { $0 != "-" }.dropFirst()) : name)
    }

    /// Reads this user's seed, or creates it.
    static func seed(environment: [String: String]) throws(ProgramError) -> [UInt8] {
        let advice: String = "pass a name (piko agent http NAME ADDR), or \(UserFolder.state.advice)"
        guard let folder: String = UserFolder.state.path(environment) else {
            throw ProgramError("cannot generate an endpoint name without a home folder; \(advice)")
        }
        do throws(SystemError) {
            try FileAccess.makeFolders(folder)
            // Agents that start together must agree on one seed.
            let lock: OwnedDescriptor = try FileContents.open(folder)
            defer { flock(lock.raw, LOCK_UN) }
            flock(lock.raw, LOCK_EX)
            let path: String = "\(folder)/\(seedFile)"
            if !FileAccess.isMissing(path) {
                let stored: [UInt8] = try FileContents.readFile(path, bytesMax: 1 << 20)
                // Anyone could compute the names that a zeroed seed gives.
                if stored.count == seedBytes, stored.contains(where: { $0 != 0 }) { return stored }
                let kept: String = FileContents.keepDamaged(path)
                let note: String = "piko: \(path) is damaged, so generated names change; it is kept as \(kept)\n"
                InheritedOutput.write(descriptor: 2, bytes: note.utf8Span.span)
            }
            let seed: [UInt8] = seedMark + Random.bytes(seedBytes - seedMark.count)
            try FileContents.replace(path, with: seed)
            return seed
        } catch {
            throw ProgramError("cannot read or save the generated endpoint name: \(error); \(advice)")
        }
    }
}
