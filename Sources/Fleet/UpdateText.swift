// The text that an operator signs to update agents. Its first line has a serial and a URL, and the rest is the output of sha256sum:
//
//     piko-agent-update 1767225600 https://updates.example.com/
//     DIGEST  piko-agent-1.2.3-linux-amd64

import PikoText

/// The programs of one version, and where devices get them.
public struct UpdateText: Equatable, Sendable {
    public struct Program: Equatable, Sendable {
        /// Debian's name for it, such as amd64 or arm64.
        public let architecture: String
        /// SHA-256, in lower-case hex.
        public let digest: String
        public let url: String
    }

    /// Why a text is refused. It quotes nothing from the text.
    public struct Mistake: Error, Equatable, CustomStringConvertible {
        public let description: String

        init(_ problem: String, line: Int? = nil) { description = line.map { "line \($0): \(problem)" } ?? problem }
    }

    public static let bytesMax = 2_048
    public static let programBytesMax = 64 << 20

    /// A device takes no text with a lower serial than the one that it has kept.
    public let serial: Int64
    public let version: ProgramVersion
    /// At least one, and at most one for each architecture.
    public let programs: [Program]

    public init(_ bytes: [UInt8]) throws(Mistake) {
        guard bytes.count <= Self.bytesMax else { throw Mistake("is longer than \(Self.bytesMax) bytes") }
        let lines = bytes.split(separator: 0x0A, omittingEmptySubsequences: false)
        let (serial, folder) = try Self.heading(try Self.words(lines[0], line: 1))
        var version: ProgramVersion?
        var programs: [Program] = []
        for (line, content) in zip(2..., lines.dropFirst()) where !content.isEmpty {
            let (program, its) = try Self.program(try Self.words(content, line: line), in: folder, line: line)
            guard its == version ?? its else { throw Mistake("has another version than the line before", line: line) }
            guard !programs.contains(where: { $0.architecture == program.architecture }) else {
                throw Mistake("repeats an architecture", line: line)
            }
            version = its
            programs.append(program)
        }
        guard let version else { throw Mistake("lists no program; add the output of sha256sum") }
        self.serial = serial
        self.version = version
        self.programs = programs
    }

    public func program(for architecture: String) -> Program? { programs.first { $0.architecture == architecture } }

    private static func words(_ content: ArraySlice<UInt8>, line: Int) throws(Mistake) -> [String] {
        guard content.allSatisfy({ (0x20..<0x7F).contains($0) }) else {
            throw Mistake("has a character that is not printable ASCII; save the file with Unix line ends", line: line)
        }
        return content.split(separator: 0x20).map { String(decoding: $0, as: UTF8.self) }
    }

    private static func heading(_ words: [String]) throws(Mistake) -> (serial: Int64, folder: String) {
        guard words.first == "piko-agent-update", (2...3).contains(words.count) else {
            throw Mistake("is not \"piko-agent-update SERIAL URL\"", line: 1)
        }
        guard let serial = ProgramVersion.number(words[1]) else {
            throw Mistake("the serial is not a number of up to 15 digits; use the output of date +%s", line: 1)
        }
        guard words.count == 3 else { throw Mistake("has no URL; add that of the programs' folder, and sign again", line: 1) }
        let url = words[2]
        guard let scheme = ["https://", "http://"].first(where: { url.hasPrefix($0) }), url.dropFirst(scheme.count).first ?? "/" != "/",
            url.utf8.allSatisfy({ ASCII.isAlphanumeric($0, or: "-._~:/[]%+=,") })
        else { throw Mistake("the URL is not that of a folder, with http or https and without a user or a query", line: 1) }
        return (serial, url.hasSuffix("/") ? url : url + "/")
    }

    private static func program(_ words: [String], in folder: String, line: Int) throws(Mistake) -> (Program, ProgramVersion) {
        guard words.count == 2, let digest = Hex.decode(words[0].utf8), digest.count == 32 else {
            throw Mistake("is not a line of sha256sum", line: line)
        }
        // sha256sum --binary puts a star before the name.
        let name = words[1].dropFirst(words[1].hasPrefix("*") ? 1 : 0)
        let parts = name.split(separator: "-", omittingEmptySubsequences: false)
        guard parts.count == 5, name.hasPrefix("piko-agent-"), let version = ProgramVersion(parts[2]), parts[3] == "linux",
            !parts[4].isEmpty, parts[4].utf8.allSatisfy({ ASCII.isAlphanumeric($0) })
        else { throw Mistake("the name is not piko-agent-X.Y.Z-linux-ARCH; run sha256sum in the programs' folder", line: line) }
        return (Program(architecture: String(parts[4]), digest: Hex.encode(digest), url: folder + name), version)
    }
}
