// Keeps a file that can't be used out of the way of its replacement. It may read again later.

extension FileContents {
    /// Renames the file to NAME.damaged, if it can. Returns that path.
    @discardableResult
    package static func keepDamaged(_ path: String) -> String {
        let kept = path + ".damaged"
        move(path, to: kept)
        return kept
    }
}
