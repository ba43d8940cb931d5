// The addresses that a node has stored before members had records. It joins them until it has pulled from a peer.

internal import PikoFeatureSeam
internal import PikoMigrations
internal import PikoReactor

/// Reads the file at the start, and removes it later.
final class FormerPeers {
    private(set) var addresses: [String] = []
    private let folder: StateFolder
    private let remover: DiskQueue

    init(in folder: StateFolder) {
        self.folder = folder
        remover = DiskQueue(folder.disk)
    }

    private var path: String { "\(folder.path())/\(FormsOf0_4_0.peersFile)" }

    /// It waits for the disk.
    func read() {
        guard !folder.path().isEmpty, let file = try? FileContents.readFile(path, bytesMax: 4_096) else { return }
        addresses = FormsOf0_4_0.addresses(inPeersFile: file)
    }

    func forget() {
        guard !addresses.isEmpty else { return }
        addresses = []
        remover.add(at: path) { [path] in FileContents.remove(path) }
    }
}
