// Brings one program into the update folder. It continues a part that an earlier order has left, and outlasts interruptions.

internal import PikoBase
internal import PikoFleet
internal import PikoReactor

/// One download. It lives as long as its owner keeps it.
final class ProgramDownload {
    var progressed: (_ percent: Int) -> Void = { _ in }
    var finished: (UpdateFailure?) -> Void = { _ in }

    private let loop: Loop
    private let folder: UpdateFolder
    private let program: UpdateText.Program
    private let source: ProgramSource
    private var part: WritableFile?
    private var size = 0
    /// Whether the part has bytes from before this download. A power cut may have spoiled them.
    private var isContinued = false
    private var givesUpAt = Instant.never
    private var reportsAt: Instant
    private lazy var retry = CallbackTimer(loop) { [unowned self] in fetchNext() }

    /// A host that has sent nothing yet is probably the wrong one.
    private static let firstPieceTime = Duration.seconds(30)
    private static let retryTime = Duration.seconds(3)
    /// Each report is a call in every session, and the server limits calls.
    private static let reportTime = Duration.seconds(2)

    init(_ program: UpdateText.Program, from source: ProgramSource, into folder: UpdateFolder, loop: Loop) {
        self.loop = loop
        self.folder = folder
        self.program = program
        self.source = source
        reportsAt = loop.now
    }

    deinit { source.close() }

    func start(sparing kept: String?) {
        loop.offload { [folder, program] () throws(UpdateFailure) in
            try folder.prepare(program.digest, sparing: kept)
        } then: { [weak self] outcome in
            switch outcome {
            case .success(let isThere): if isThere { self?.finished(nil) } else { self?.openPart() }
            case .failure(let failure): self?.finished(failure)
            }
        }
    }

    private func openPart() {
        do {
            let opened = try folder.openPart(program.digest)
            (part, size) = (opened.file, opened.size)
        } catch {
            return finished(error)
        }
        isContinued = size > 0
        givesUpAt = loop.now + Self.firstPieceTime
        fetchNext()
    }

    private func fetchNext() { source.fetch(from: size) { [weak self] in self?.take($0) } }

    private func take(_ answer: ProgramSource.Answer) {
        switch answer {
        case .piece(_, let total) where total > UpdateText.programBytesMax:
            finished(UpdateFailure("\(program.url) is larger than \(UpdateText.programBytesMax >> 20) MiB"))
        case .piece(let bytes, let total):
            append(bytes, total: total)
        case .end:
            install()
        case .interrupted where loop.now < givesUpAt:
            retry.schedule(after: Self.retryTime)
        case .interrupted(let reason), .refused(let reason):
            finished(UpdateFailure("cannot download \(program.url): \(reason)"))
        }
    }

    private func append(_ bytes: [UInt8], total: Int) {
        do {
            try folder.checkRoom(for: total - size)
            try UpdateFolder.writing { () throws(SystemError) in try part?.write(bytes, at: size) }
        } catch {
            return finished(error)
        }
        size += bytes.count
        givesUpAt = loop.now + UpdateMachine.timeout
        if loop.now >= reportsAt {
            reportsAt = loop.now + Self.reportTime
            progressed(size * 100 / total)
        }
        if size < total { fetchNext() } else { install() }
    }

    private func install() {
        source.close()
        part = nil
        loop.offload { [folder, program] () throws(UpdateFailure) in
            try folder.install(program.digest)
        } then: { [weak self] outcome in
            guard let self else { return }
            switch outcome {
            case .success(true): finished(nil)
            case .success(false) where isContinued: openPart()
            case .success(false): finished(UpdateFailure("\(program.url) has another digest than the signed one"))
            case .failure(let failure): finished(failure)
            }
        }
    }
}

extension Loop {
    /// Does work on files in a thread, so that visitors and the watchdog don't wait for a slow card. `done` runs on the loop.
    func offload<Value: Sendable>(
        _ work: @escaping @Sendable () throws(UpdateFailure) -> Value, then done: @escaping (Result<Value, UpdateFailure>) -> Void
    ) {
        let job = BackgroundJob { Result(catching: work) }
        do {
            try job.start(self) { done(job.finish()) }
        } catch {
            done(.failure(UpdateFailure("\(error)", isOwn: true)))
        }
    }
}
