// The tidy tests search every line of the tree for dozens of words.

import Foundation

extension Substring {
    /// Compares bytes. In this module it takes the place of the library's search, which compares characters and is much slower.
    func contains(_ word: String) -> Bool {
        var (line, word) = (self, word)
        return line.withUTF8 { line in
            word.withUTF8 { word in
                guard let wanted = word.baseAddress, word.count > 0 else { return true }
                guard var position = UnsafeRawPointer(line.baseAddress), line.count >= word.count else { return false }
                let end = position + (line.count - word.count + 1)
                while let found = memchr(position, Int32(wanted.pointee), end - position) {
                    if memcmp(found, wanted, word.count) == 0 { return true }
                    position = UnsafeRawPointer(found) + 1
                }
                return false
            }
        }
    }
}
