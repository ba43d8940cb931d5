// What a backup keeps of a node's history: all visits, and the events of the audit log.

import PikoBase
import PikoNodeState
import PikoReactor

/// Other events are left out, because a restored node would never end their outages.
struct HistoryFiles {
    /// By their paths in the state folder.
    private(set) var files: [String: [UInt8]] = [:]
    private(set) var warnings: [String] = []

    private static let newline = UInt8(ascii: "\n")
    private static let tab = UInt8(ascii: "\t")

    init(in stateFolder: String) {
        add(NodeFiles.visits, in: stateFolder) { _ in true }
        add(NodeFiles.events, in: stateFolder) { line in
            line.drop { $0 != Self.tab }.starts(with: "\t\(NodeFiles.auditShare)\t".utf8)
        }
    }

    /// A running node moves lines only into files with lower numbers, so these are read last.
    private mutating func add(_ folder: String, in stateFolder: String, keeping isKept: (ArraySlice<UInt8>) -> Bool) {
        let prefix = NodeFiles.logPrefix
        let place = "\(stateFolder)/\(folder)"
        let found = try? FileContents.names(in: place)
        if found == nil, !FileAccess.isMissing(place) { warnings.append("the backup lacks its history, because \(place) can't be read") }
        let names = (found ?? []).filter { $0.hasPrefix(prefix) }
        for number in names.compactMap({ UInt32($0.dropFirst(prefix.count)) }).sorted(by: >) {
            let name = "\(folder)/\(prefix)\(number)"
            let path = "\(stateFolder)/\(name)"
            guard let bytes = try? FileContents.readFile(path, bytesMax: NodeFiles.logBytesMax) else {
                if !FileAccess.isMissing(path) { warnings.append("the backup lacks a part of the history, because \(path) can't be read") }
                continue
            }
            // The last piece is empty, or a line that is being written.
            let lines = bytes.split(separator: Self.newline, omittingEmptySubsequences: false).dropLast()
            var kept: [UInt8] = []
            for line in lines where isKept(line) { kept += bytes[line.startIndex...line.endIndex] }
            if !kept.isEmpty { files[name] = kept }
        }
    }
}
