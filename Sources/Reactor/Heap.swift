// The C library's heap.

internal import PikoCIOCore

/// The allocator of this process.
public enum Heap {
    /// Gives whole free pages back to the kernel, also those between blocks that are in use.
    public static func returnFreePages() { cio_heap_trim() }
}
