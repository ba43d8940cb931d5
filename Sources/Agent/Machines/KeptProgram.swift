// What `UpdateMachine` knows about a device's files, and its rules for which signed programs may run.

internal import PikoCrypto
internal import PikoFleet
internal import PikoText

/// Why an order has failed.
struct UpdateFailure: Error, Equatable {
    var reason: String
    /// The cause lies in this device and not in the update, so the rollout can go on.
    var isOwn = false

    init(_ reason: String, isOwn: Bool = false) {
        self.reason = reason
        self.isOwn = isOwn
    }
}

/// What root has installed.
struct UpdateBuild {
    var installed: ProgramVersion
    /// The build's, because a 32-bit system may run a 64-bit program.
    var architecture: String
}

/// What the device's files say at one moment.
struct UpdateFacts {
    /// Why no stored program may start.
    var obstacle: String?
    /// Whether a key in the key file has signed it.
    var isSigned: (SignedUpdate) -> Bool = { _ in false }
    /// The file `kept`. A damaged one has no signature.
    var kept: SignedUpdate?
    /// The digests under which programs are stored.
    var programs: [String] = []
}

/// The update that has last passed its trial.
struct KeptProgram {
    enum Verdict: Equatable {
        /// There is none, it was reverted, or the installed program has caught up.
        case nothing
        case blocked(String)
        /// It may run if the file has this digest.
        case runs(digest: String)
    }

    /// Nil unless a present key has signed it. So removing a stolen key also removes the serials that it has set.
    let text: UpdateText?
    let digest: String?
    /// See `UpdateReport.signed`.
    let signed: String?
    let verdict: Verdict

    init(_ facts: UpdateFacts, _ build: UpdateBuild) {
        text = facts.kept.flatMap { facts.isSigned($0) ? try? UpdateText(Array($0.text.utf8)) : nil }
        digest = text?.program(for: build.architecture)?.digest
        signed = text == nil ? nil : facts.kept.map { Hex.encode(SHA256.hash($0.stored)) }
        if facts.kept == nil || facts.programs.isEmpty {
            verdict = .nothing
        } else if let text {
            let wanted = digest.flatMap { text.version > build.installed && facts.programs.contains($0) ? $0 : nil }
            verdict = wanted.map { digest in facts.obstacle.map { .blocked($0) } ?? .runs(digest: digest) } ?? .nothing
        } else {
            verdict = .blocked(facts.obstacle ?? Self.unsigned)
        }
    }

    /// Judges an order. Nothing of its text is parsed before the signature has been checked.
    func admit(_ signed: SignedUpdate, _ facts: UpdateFacts, _ build: UpdateBuild) throws(UpdateFailure) -> (UpdateText, UpdateText.Program)
    {
        if let obstacle = facts.obstacle { throw UpdateFailure(obstacle, isOwn: true) }
        guard facts.isSigned(signed) else { throw UpdateFailure(Self.unsigned) }
        let ordered: UpdateText
        do {
            ordered = try UpdateText(Array(signed.text.utf8))
        } catch {
            throw UpdateFailure("the signed text is wrong: \(error)")
        }
        guard ordered.version > build.installed else {
            throw UpdateFailure("version \(ordered.version) is not newer than the installed \(build.installed)", isOwn: true)
        }
        if let text, ordered.serial <= text.serial, signed.text != facts.kept?.text {
            throw UpdateFailure("the serial \(ordered.serial) is not above the device's \(text.serial); sign a text with a higher one")
        }
        guard let program = ordered.program(for: build.architecture) else {
            throw UpdateFailure("the signed text has no program for \(build.architecture)", isOwn: true)
        }
        return (ordered, program)
    }

    private static let unsigned = "the signature matches no key in the device's update-keys.pem"
}
