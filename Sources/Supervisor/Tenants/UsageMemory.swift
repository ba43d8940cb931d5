// The totals of each tenant, in memory shared with the workers. An upgrade hands it over. If `server.state_dir` is set, a file keeps the totals
// over a restart.

import PikoBase
import PikoControl
import PikoMemory
import PikoReactor
import PikoTelemetry

/// The shared memory with the totals.
final class UsageMemory {
    private let memory: SharedMemory
    private let region: TrafficRegion
    /// The folder whose totals are in the memory; empty: none.
    private var folder = ""
    /// What the file holds; nil: not known.
    private var saved: [TenantUsage]?
    /// Why the last attempt to save failed.
    private(set) var failure: String?

    /// Twice as many tenants as there may be at once, so that removed ones keep their totals for a while.
    private static let tenantsMax = 8_192
    private static let fileBytesMax = 16 << 20

    /// For workers and the next program.
    var descriptor: Int32 { memory.descriptor }

    init() throws(SystemError) {
        memory = try SharedMemory(name: "piko-usage", size: TrafficRegion.byteCount(slots: Self.tenantsMax))
        region = TrafficRegion(formatting: memory.region, at: 0, slots: Self.tenantsMax)
    }

    private init?(adopting descriptor: Int32, _ folder: String) {
        let size = SharedMemory.size(of: descriptor)
        guard let memory = try? SharedMemory(adopting: OwnedDescriptor(descriptor), size: size),
            let region = TrafficRegion(opening: memory.region, at: 0)
        else { return nil }
        self.memory = memory
        self.region = region
        self.folder = folder
    }

    /// Reuses the previous program's memory, or creates new memory. `folder`: where the previous program kept the totals.
    static func taken(_ descriptor: Int32?, _ folder: String) throws(SystemError) -> UsageMemory {
        if let descriptor, let taken = UsageMemory(adopting: descriptor, folder) { return taken }
        return try UsageMemory()
    }

    /// The totals of all tenants, sorted by name.
    var totals: [TenantUsage] { region.read().compactMap { TenantUsage($0) } }

    // MARK: The file

    /// Goes over to the folder. Adds the totals of its file, unless those of another folder are in the memory: then the old file gets another name.
    private func use(_ folder: String, log: Logger) {
        guard folder != self.folder else { return }
        let hadFolder = !self.folder.isEmpty
        self.folder = folder
        saved = nil
        let path = Self.path(folder)
        guard !folder.isEmpty, FileStamp(of: path) != nil else { return }
        if hadFolder { return setAside(path, "replacing the usage totals in the new state folder", log) }
        guard let bytes = try? FileContents.readFile(path, bytesMax: Self.fileBytesMax), let file = try? JSONValue.parse(bytes.span),
            let usage = TenantUsage.read(file: file)
        else { return setAside(path, "usage totals can't be read; counting starts at zero", log) }
        let now = SystemClock.now.nanoseconds / 1_000_000_000
        for one in usage {
            let place = region.place(of: TenantUsage.key(Array(one.tenant.utf8)).span, now: now)
            for column in TrafficColumn.allCases { region.add(place, column, one[column]) }
        }
    }

    private func setAside(_ path: String, _ text: StaticString, _ log: Logger) {
        let kept = "\(path).\(SystemClock.unixNanoseconds / 1_000_000_000)"
        FileContents.move(path, to: kept)
        log.error(.server, text) {
            $0.field("file", path)
            $0.field("kept_as", kept)
        }
    }

    /// Writes the totals to the folder's file if they have changed. `isDurable`: wait until the disk has them.
    func save(in folder: String, isDurable: Bool, log: Logger) {
        use(folder, log: log)
        guard !folder.isEmpty else { return }
        let now = totals
        guard now != saved else { return }
        var text = ByteBuffer()
        TenantUsage.file(now).write(into: &text)
        do throws(SystemError) {
            try FileContents.replace(Self.path(folder), with: [UInt8](copying: text.span), isDurable: isDurable)
            saved = now
            failure = nil
        } catch {
            if failure == nil { log.error(.server, "usage totals can't be saved") { $0.field("err", error.description) } }
            failure = SystemError.text(of: error.code)
        }
    }

    private static func path(_ folder: String) -> String { "\(folder)/usage.json" }
}
