// Watches the syncs of the test program, to know what a power cut would leave of a file.

import Foundation
import PikoReactor
import Synchronization

enum PowerCut {
    private static let prefix = "piko-power-cut-"
    private static let syncedFiles = Mutex<[String: [UInt8]]>([:])
    private static let syncedFolders = Mutex<[String: [String: [UInt8]]]>([:])

    /// A path whose files are watched. The caller makes and removes the folder.
    static func newFolder() -> String { NSTemporaryDirectory() + prefix + UUID().uuidString }

    /// The file's bytes at its last sync.
    static func leaves(of path: String) -> [UInt8]? { syncedFiles.withLock { $0[key(path)] } }

    /// The folder's files at its last sync. A power cut may undo each later rename.
    static func files(in folder: String) -> [String: [UInt8]]? { syncedFolders.withLock { $0[key(folder)] } }

    /// A file is synced as `NAME.new` before it replaces `NAME`.
    private static func key(_ path: String) -> String {
        let key = path.split(separator: "/").drop { !$0.hasPrefix(prefix) }.joined(separator: "/")
        return key.hasSuffix(".new") ? String(key.dropLast(4)) : key
    }

    fileprivate static func noteAndSync(_ descriptor: Int32, with name: String) -> Int32 {
        let link = "/proc/self/fd/\(descriptor)"
        let file = key((try? FileManager.default.destinationOfSymbolicLink(atPath: link)) ?? "")
        if !file.isEmpty, let names = try? FileContents.names(in: link) {
            var files: [String: [UInt8]] = [:]
            for name in names { files[name] = try? FileContents.readFile("\(link)/\(name)", bytesMax: 64 << 20) }
            syncedFolders.withLock { $0[file] = files }
        } else if !file.isEmpty {
            let bytes = try? FileContents.read(link, bytesMax: 64 << 20)
            syncedFiles.withLock { $0[file] = bytes }
        }
        let nextLibrary = UnsafeMutableRawPointer(bitPattern: -1)
        return unsafeBitCast(dlsym(nextLibrary, name), to: (@convention(c) (Int32) -> Int32).self)(descriptor)
    }
}

/// These two take the place of the C library's functions in the test program, and call them.
@_cdecl("fsync") public func watchedSync(_ descriptor: Int32) -> Int32 { PowerCut.noteAndSync(descriptor, with: "fsync") }
@_cdecl("fdatasync") public func watchedDataSync(_ descriptor: Int32) -> Int32 { PowerCut.noteAndSync(descriptor, with: "fdatasync") }
