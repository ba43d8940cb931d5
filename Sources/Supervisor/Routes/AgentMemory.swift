// The memory in which workers see how busy each agent is. It goes along in an upgrade, as that of the quotas does.

import PikoMemory
import PikoReactor

/// The memory of the agents.
final class AgentMemory {
    private let memory: SharedMemory
    private let region: AgentRegion

    /// The memory file, for workers and the next program.
    var descriptor: Int32 { memory.descriptor }

    /// A new one for so many counter slabs.
    init(slabs: Int) throws(SystemError) {
        memory = try SharedMemory(name: "piko-agents", size: AgentRegion.byteCount(slabs: slabs))
        region = AgentRegion(formatting: memory.region, slabs: slabs)
    }

    /// That of the program before; nil when it can't be used.
    private init?(adopting descriptor: Int32) {
        let size = SharedMemory.size(of: descriptor)
        guard let memory = try? SharedMemory(adopting: OwnedDescriptor(descriptor), size: size),
            let region = AgentRegion(opening: memory.region)
        else { return nil }
        self.memory = memory
        self.region = region
    }

    /// That of the program before, or a new one if that can't be read: its agents are counted when they have connected anew.
    static func taken(_ descriptor: Int32, slabs: Int) throws(SystemError) -> AgentMemory {
        if let taken = AgentMemory(adopting: descriptor) { return taken }
        return try AgentMemory(slabs: slabs)
    }

    /// The endpoint's sessions at all workers, including those that are being registered.
    func sessions(of endpoint: String) -> [(agent: UInt64, traits: AgentTraits)] {
        let name = Array(endpoint.utf8)
        return region.places(of: AgentRegion.key(name.span)).compactMap { place in region.load(place).map { (place.agent, $0.traits) } }
    }

    /// A worker has ended: what it ran is over, and its sessions are gone.
    func clear(slab: Int, worker: UInt32) { region.clear(slab: slab, worker: worker) }
}
