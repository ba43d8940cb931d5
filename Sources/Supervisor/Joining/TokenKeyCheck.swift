// Finds out whether this node's `agents.key` and `clients.key` are the cluster's.

import PikoCrypto
import PikoFeatureSeam
import PikoNodeState

/// Compares the files with the digest in the records.
final class TokenKeyCheck {
    private let state: StateFolder
    private let watch: FileWatch
    private var expected: [UInt8]?
    private var isDifferent = false

    init(_ state: StateFolder) {
        self.state = state
        watch = FileWatch(state.disk, bytesMax: 65_536)
    }

    static func digest(of files: [String: [UInt8]]) -> [UInt8] { SHA256.hash(files.sorted { $0.key < $1.key }.flatMap(\.value)) }

    /// Answers from the last look at the files, and starts the next.
    func differs(from digest: [UInt8]?) -> Bool {
        if exchange(&expected, with: digest) != digest {
            isDifferent = false
            watch.reset()
        }
        guard digest != nil else { return false }
        watch.look(at: JoinToken.tokenKeyNames.map { "\(state.path())/\($0)" }) { [self] snapshot in
            isDifferent = Self.digest(of: snapshot.files.compactMapValues { try? $0.contents() }) != digest
        }
        return isDifferent
    }
}
