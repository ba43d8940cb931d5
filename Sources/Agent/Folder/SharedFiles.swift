// What `piko http PATH` publishes: a folder without its hidden files, or one file. It is never a whole home folder.

internal import Glibc
internal import PikoReactor

/// The files that visitors may open.
final class SharedFiles {
    /// The real place at the start.
    let path: String
    /// Set if one file is shared.
    let fileName: String?
    /// Whether index.html stands in for missing pages.
    let isApplication: Bool
    /// The path as it was named, if it leads through a link.
    private let linkedPath: String?
    /// The steps of that path that were not links. A link that appears later is not followed, because the user did not choose it.
    private let plainSteps: [String]
    private let environment: [String: String]
    /// The latest real place that has passed the checks.
    private var checked: String
    private var refused: String?
    /// Hears once why a link's new target is not served.
    var report: (String) -> Void = { _ in }

    init(_ named: String, isApplication: Bool, environment: [String: String]) throws(ProgramError) {
        guard let real = ProgramEnvironment.realPath(named) else {
            throw ProgramError("cannot share \(named): \(SystemError(code: errno, call: "open")); name a folder or file that you can read")
        }
        let parts = ConfinedFolder.segments(of: named)
        var walked = named.hasPrefix("/") ? "" : ProgramEnvironment.workingDirectory ?? "."
        var (hasLink, plain) = (false, [String]())
        for part in parts {
            walked += "/" + part
            if ConfinedFolder.isLink(walked) { hasLink = true } else { plain.append(walked) }
        }
        plainSteps = plain
        (path, checked, linkedPath) = (real, real, hasLink ? walked : nil)
        fileName = FileContents.isDirectory(real) ? nil : parts.last
        self.isApplication = isApplication
        self.environment = environment
        if let problem = problem(with: real) { throw ProgramError(problem) }
        do throws(SystemError) {
            _ = try open([])
        } catch {
            throw ProgramError("cannot share \(named): \(error); name a folder or file that you can read, or write unix:PATH for a socket")
        }
    }

    /// Hidden files look like missing ones. A single file is at the root, and also under its name.
    func open(_ segments: [String]) throws(SystemError) -> ConfinedFolder.Entry {
        let missing = SystemError(code: ENOENT, call: "open")
        guard let root = currentRoot() else { throw missing }
        let (entry, place) = try ConfinedFolder.open(fileName == nil ? segments : [], in: root)
        if let fileName {
            guard !entry.facts.isFolder, segments.isEmpty || segments == [fileName] else { throw missing }
        } else if FolderPath.isHidden(place) || place.isEmpty && !entry.facts.isFolder {
            // A link may lead to a hidden file.
            throw missing
        }
        return entry
    }

    /// Builds point links such as ./result at a new folder each time.
    private func currentRoot() -> String? {
        guard let linkedPath else { return ProgramEnvironment.realPath(path) == path ? path : nil }
        guard let real = ProgramEnvironment.realPath(linkedPath), real != refused else { return nil }
        if real != checked, let problem = problem(with: real) {
            refused = real
            report(problem)
            return nil
        }
        (checked, refused) = (real, nil)
        return real
    }

    private func problem(with real: String) -> String? {
        if fileName != nil, FolderPath.isHidden(ConfinedFolder.segments(of: real).suffix(1)) {
            return "cannot share \(real): dot files often hold secrets; share a copy under another name"
        }
        if let link = plainSteps.first(where: ConfinedFolder.isLink) {
            return "cannot share \(real): \(link) has become a link; start the agent again to follow it"
        }
        let known = ConfinedFolder.segments(of: path)
        if let name = ConfinedFolder.segments(of: real).first(where: { FolderPath.isHidden([$0]) && !known.contains($0) }) {
            return "cannot share \(real): \(name) is hidden; start the agent again to share it"
        }
        // An unset variable or the wrong working directory must not publish everything.
        return HomeFolders.first(in: real, environment: environment).map {
            "cannot share \(real): that would publish all of \($0); name a folder inside your home folder, such as ./dist"
        }
    }
}
