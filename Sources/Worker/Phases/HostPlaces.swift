// A worker's copy of the map of owners. It remembers recent answers, so that a request allocates nothing for them.

import PikoBase
import PikoServerSettings
import PikoText
import PikoWire

/// Host in; owner out.
final class HostPlaces {
    var map = OwnerMap(server: ServerConfig()) {
        didSet { known.removeAll(keepingCapacity: false) }
    }
    /// By the hash of the host. A collision only replaces an entry.
    private var known: [UInt32: (host: [UInt8], place: HostPlace)] = [:]

    private static let knownMax = 8_192

    var hasDomain: Bool { map.server.hasDomain }

    /// An address, or a missing host, belongs to nobody.
    func place(of head: borrowing Head, _ bytes: Span<UInt8>) -> HostPlace {
        guard let range = EndpointName.hostRange(of: head, bytes: bytes) else { return HostPlace() }
        return place(of: bytes.extracting(range))
    }

    /// Whether a running request for the host may go on at its endpoint.
    func stillLeads(_ host: String, wasOwned: Bool, to endpoint: String) -> Bool {
        if host.isEmpty { return true }
        let place = place(of: host.utf8Span.span)
        return !wasOwned && place.owner == nil || map.leads(place, toOwnerOf: endpoint)
    }

    func place(of host: Span<UInt8>) -> HostPlace {
        let hash = FNV.hash32(host)
        if let (name, place) = known[hash], ASCII.equalIgnoringCase(host, name.span) { return place }
        let name = ASCII.lowercased(host)
        let place = map.place(of: String(decoding: name, as: UTF8.self))
        if known.count >= Self.knownMax { known.removeAll(keepingCapacity: true) }
        if name.count <= DomainName.bytesMax { known[hash] = (name, place) }
        return place
    }
}
