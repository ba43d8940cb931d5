// Notes in the state folder which releases may open it.

internal import PikoFeatureSeam
internal import PikoMigrations

/// Keeps the file `format`, also on a volume that is mounted late.
final class FormatFile: NodeFeature {
    private let file: StateFile
    private var stored: [UInt8] = []

    init(in folder: StateFolder) {
        file = StateFile(StateFormat(name: StoredFormat.fileName), in: folder)
        file.contents = { [unowned self] in StoredFormat.contents(after: stored) }
        file.merge = { [unowned self] bytes in
            if let problem = StoredFormat.problem(of: bytes) { return .unusable(problem) }
            stored = bytes
            return .blank
        }
    }

    func start() { file.save() }
    func configurationChanged() { file.save() }
}
