// One look at the file of records and its marker. It changes neither, so it can run on a thread while the loop appends.

import PikoNodeState
import PikoReactor
import PikoRecords

/// What a state folder holds.
struct RecordSurvey: Sendable {
    enum Finding: Sendable {
        case unchanged, missing
        case unreadable(String)
        case read([UInt8], RecordFile, Result<WritableFile, SystemError>)
    }

    /// The file as the node has left it.
    struct Expectation: Sendable {
        let directory: String
        /// Nil if there was none.
        let file: WritableFile?
        let size: Int

        func holds(in folder: String) -> Bool {
            guard folder == directory else { return false }
            if let file { return file.isInPlace(size: size) }
            return directory.isEmpty || FileStamp(of: "\(directory)/\(RecordFile.name)") == nil
        }
    }

    let directory: String
    let finding: Finding
    let ruleMarker: RuleMarker.Presence

    init(of directory: String, expecting expected: Expectation? = nil) {
        self.directory = directory
        // The marker comes first: a volume that goes away meanwhile must not look like a removed mark beside unchanged records.
        ruleMarker = Self.presence(in: directory)
        finding = expected?.holds(in: directory) == true ? .unchanged : Self.read(in: directory)
    }

    var copy: RuleMarker.Copy {
        switch finding {
        case .unchanged: .unchanged
        case .missing: .missing
        case .unreadable: .incomplete
        case .read(_, let contents, _): contents.isWhole ? .whole : .incomplete
        }
    }

    var damagedBytes: [UInt8]? {
        guard case .read(let bytes, let contents, _) = finding, contents.isDamaged else { return nil }
        return bytes
    }

    private static func presence(in directory: String) -> RuleMarker.Presence {
        if directory.isEmpty { return .absent }
        let path = "\(directory)/\(NodeFiles.ruleMarker)"
        if FileStamp(of: path) != nil { return .present }
        do throws(SystemError) {
            _ = try FileContents.open(path)
            return .present
        } catch {
            return error.isMissingFile ? .absent : .unknown
        }
    }

    private static func read(in directory: String) -> Finding {
        if directory.isEmpty { return .missing }
        let path = "\(directory)/\(RecordFile.name)"
        do {
            let bytes = try FileContents.readFile(path, bytesMax: RecordFile.bytesMax)
            let opened = Result { () throws(SystemError) in try WritableFile(path) }
            return .read(bytes, try RecordFile(reading: bytes), opened)
        } catch {
            return (error as? SystemError)?.isMissingFile == true ? .missing : .unreadable("\(error)")
        }
    }
}
