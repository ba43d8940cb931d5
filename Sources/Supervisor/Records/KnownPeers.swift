// The gossip addresses of the nodes that this one has shared records with. After a restart it catches up with them, even if
// `cluster.join` is empty or names a node that is gone.

import PikoReactor

/// The file `peers` in `server.state_dir`: an address on each line, latest first.
final class KnownPeers {
    private(set) var addresses: [String] = []
    /// The latest nodes that called. A new node calls before it is ready, which may be before this node has pulled from it.
    private(set) var callers: [String] = []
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
        if !folder.path().isEmpty { FileContents.remove(path) }
        (addresses, callers) = ([], [])
    }

    func noteCall(from node: String) {
        if !callers.contains(node) { callers = [node] + callers.prefix(Self.addressesMax - 1) }
    }

    /// Writes only when an address is new. After a failure, the next call tries again.
    func remember(_ live: [String]) {
        let live = live.prefix(Self.addressesMax)
        guard !folder.path().isEmpty, !live.allSatisfy(addresses.contains) else { return }
        let new = Array((live + addresses.filter { !live.contains($0) }).prefix(Self.addressesMax))
        if (try? FileContents.replace(path, with: new.flatMap { "\($0)\n".utf8 }, isDurable: false)) != nil { addresses = new }
    }
}
