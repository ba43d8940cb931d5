// The pages of a program's file that are mapped into its memory.

internal import CIOCore

/// Most of a program's code runs only while it starts.
public enum CodePages {
    /// Unmaps them, so that the kernel reclaims them first when memory is short. Pages that are used again come back by themselves.
    public static func release() { cio_code_pages_release() }
}
