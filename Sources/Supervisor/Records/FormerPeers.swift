// The file `peers` of version 0.4.0, with a gossip address on each line. A node uses it until its peers have records of their own.

import PikoReactor

/// Reads and removes the file.
final class FormerPeers {
    private(set) var addresses: [String] = []
    private let folder: StateFolder

    private static let addressesMax = 8

    init(in folder: StateFolder) { self.folder = folder }

    var path: String { "\(folder.path())/peers" }

    /// The operator removes the file to say that the node is meant to be alone.
    func read() {
        let bytes = folder.path().isEmpty ? [] : (try? FileContents.readFile(path, bytesMax: 4_096)) ?? []
        addresses = bytes.split(separator: 0x0a).prefix(Self.addressesMax).map { String(decoding: $0, as: UTF8.self) }
    }

    func forget() {
        if !addresses.isEmpty { FileContents.remove(path) }
        addresses = []
    }
}
