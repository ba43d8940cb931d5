// The C library's heap.

internal import PikoCIOCore

/// The allocator of this process.
public enum Heap {
    /// Gives whole free pages back to the kernel, also those between blocks that are in use.
    public static func returnFreePages() { cio_heap_trim() }

    /// Uses huge pages while the process is busy. It reads a file, and is not for the library.
    public static func followLoad() { cio_heap_follow_load() }

    /// Starts to load an object into the cache, so that its fields don't miss one after another. `bytes` is a rough size; any is safe.
    public static func prefetch(_ object: AnyObject, bytes: Int = 384) {
        unsafe cio_prefetch(Unmanaged.passUnretained(object).toOpaque(), bytes)
    }

    /// From now on, large blocks go back to the kernel when they are freed. Otherwise glibc keeps blocks of up to 32 MiB.
    public static func returnLargeBlocksAtOnce() { cio_heap_map_large_blocks() }
}
