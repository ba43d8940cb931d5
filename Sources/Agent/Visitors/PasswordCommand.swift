// `piko agent password`. The password is random rather than chosen, so a fast hash protects it. A slow hash would let any visitor stall the agent.

internal import PikoConfig
internal import PikoReactor

/// Creates a visitor's password.
enum PasswordCommand {
    static func run(user: String) throws(ProgramError) -> Int32 {
        guard PasswordHash.isUser(user) else {
            throw ProgramError("USER: use ASCII letters, digits or punctuation, without a colon", status: 2)
        }
        let password: String = GeneratedName.letters(Random.bytes(20))
        let salt: String = GeneratedName.letters(Random.bytes(16))
        let line: String = PasswordHash(user: user, salt: salt, code: Secret(password, salt: salt).code).line + "\n"
        let note: String = "Password for \(user): \(password)\n"
        guard InheritedOutput.write(descriptor: 1, bytes: line.utf8Span.span) else { return 1 }
        return InheritedOutput.write(descriptor: 2, bytes: note.utf8Span.span) ? 0 : 1
    }
}
