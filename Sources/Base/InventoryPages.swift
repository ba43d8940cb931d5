// How the list of devices is divided, so that no single report or file is large.

import PikoText

/// The pages of an inventory. A device is on the same page at every node.
public enum InventoryPages {
    public static let count = 16

    /// `key` is TENANT/NAME or NAME. Only the name counts.
    public static func page(of key: String) -> Int {
        let name = key.utf8.split(separator: UInt8(ascii: "/")).last.map { Array($0) } ?? []
        return Int(FNV.hash64(name) % 65_521) % count
    }
}
