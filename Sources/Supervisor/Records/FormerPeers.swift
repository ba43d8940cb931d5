// The file `peers` of version 0.4.0, with a gossip address on each line. A node uses it until its peers have records of their own.

import PikoReactor

/// Reads and removes the file.
final class FormerPeers {
    private(set) var addresses: [String] = []
    private let folder: StateFolder
    private let watch: FileWatch
    private let remover: DiskQueue

    private static let addressesMax = 8

    init(in folder: StateFolder) {
        self.folder = folder
        watch = FileWatch(folder.disk, bytesMax: 4_096)
        remover = DiskQueue(folder.disk)
    }

    var path: String { "\(folder.path())/peers" }

    /// The operator removes the file to say that the node is meant to be alone.
    func read() {
        guard !folder.path().isEmpty else { return addresses = [] }
        guard remover.isIdle else { return }
        watch.look(at: [path]) { [self] snapshot in
            guard let file = snapshot.files[path], !file.isUnreadable else { return }
            let bytes = (try? file.contents()) ?? []
            addresses = bytes.split(separator: 0x0a).prefix(Self.addressesMax).map { String(decoding: $0, as: UTF8.self) }
        }
    }

    func forget() {
        guard !addresses.isEmpty else { return }
        addresses = []
        watch.reset()
        remover.add(at: path) { [path] in FileContents.remove(path) }
    }
}
