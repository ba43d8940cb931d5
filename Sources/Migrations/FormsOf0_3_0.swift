// Stored forms that version 0.3.0 was the last to write. Pure.

public import PikoJSON

/// Turns them into today's.
public enum FormsOf0_3_0 {
    /// Its state files state no size. Such a file is whole, unless it ends within the words that begin today's size.
    public static func isCut(withoutSize file: [UInt8], sizePrefix: String) -> Bool {
        file.last != 0x0A && sizePrefix.utf8.starts(with: file)
    }

    /// It left `tenant-names.jsonl` empty while no tenant was in effect.
    public static func namesNoTenant(_ file: [UInt8]) -> Bool { file.isEmpty }

    /// It stored no cause in a certificate's record, and only a rate limit blocked an order beyond its failure.
    public static func isRateLimited(_ record: JSONValue, isBlocked: Bool) -> Bool { record["cause"] == nil && isBlocked }
}
