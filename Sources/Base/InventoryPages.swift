// How the list of devices is divided, so that no single report or file is large.

/// The pages of an inventory. A device is on the same page at every node.
public enum InventoryPages {
    public static let count = 16

    /// `key` is TENANT/NAME or NAME. Only the name counts.
    public static func page(of key: String) -> Int {
        let name = key.utf8.split(separator: UInt8(ascii: "/")).last.map { Array($0) } ?? []
        return Int(checksum(name[...]) % 65_521) % count
    }

    /// FNV-1a. It is part of the stored format.
    public static func checksum(_ bytes: ArraySlice<UInt8>) -> UInt64 {
        var sum: UInt64 = 0xcbf2_9ce4_8422_2325
        for byte in bytes { sum = (sum ^ UInt64(byte)) &* 0x100_0000_01b3 }
        return sum
    }
}
