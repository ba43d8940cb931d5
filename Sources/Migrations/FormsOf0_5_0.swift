// Stored forms that version 0.5.0 was the last to write. Pure.

/// Turns them into today's.
public enum FormsOf0_5_0 {
    private static let rollbackMark = Array("  # only for version 0.3.0".utf8)

    /// It added lines for a rollback to the list of revoked tokens. They revoke nothing.
    public static func isRollbackLine(_ line: ArraySlice<UInt8>) -> Bool { line.suffix(rollbackMark.count) == rollbackMark[...] }
}
