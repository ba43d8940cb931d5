// The C library's heap.

internal import PikoCIOCore

/// The allocator of this process.
public enum Heap {
    /// Gives whole free pages back to the kernel, also those between blocks that are in use.
    public static func returnFreePages() { cio_heap_trim() }

    /// From now on, large blocks go back to the kernel when they are freed. Otherwise glibc keeps blocks of up to 32 MiB.
    public static func returnLargeBlocksAtOnce() { cio_heap_map_large_blocks() }
}
