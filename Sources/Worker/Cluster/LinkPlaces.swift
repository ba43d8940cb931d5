// Which of a worker's links to one node carries a request. No I/O.
//
// All requests share the first link while it is free, because their frames then share system calls. Large transfers make it busy. Each
// owner then has three of the other seven places, so that one owner can neither fill nor slow down all links. If others keep
// those three busy, the owner may use any place.

import PikoServerSettings

/// Who has one set of places. The operator's endpoints may serve different people, so each has its own.
enum LinkShare: Hashable {
    case owner(OwnerName)
    case endpoint(String)

    init(_ endpoint: String, _ owners: OwnerMap) {
        let owner = owners.owner(ofEndpoint: endpoint)
        self = owner == .operator ? .endpoint(endpoint) : .owner(owner)
    }
}

/// What a new request would find on a link.
enum LinkLoad {
    case free, busy, full
}

protocol PlacedLink: AnyObject {
    func load() -> LinkLoad
    /// Whether a request of that owner runs on it.
    func serves(_ share: LinkShare) -> Bool
}

/// The links to one node that take new requests.
final class LinkPlaces<Link: PlacedLink> {
    struct Choice {
        var link: Link?
        /// Whether the owner has no free link, and a place for one.
        var wantsAnother = false
        /// Nil while all owners share the first link.
        var share: LinkShare?
    }

    private var places = [Link?](repeating: nil, count: 8)
    /// Where the next link goes.
    private var wanted = 0
    private var turn = 0

    var all: [Link] { places.compactMap { $0 } }
    var hasRoom: Bool { places.contains { $0 == nil } }

    func choose(for share: @autoclosure () -> LinkShare) -> Choice {
        if let first = places[0], first.load() == .free { return Choice(link: first) }
        guard places.contains(where: { $0 != nil }) else {
            wanted = 0
            return Choice(wantsAnother: true)
        }
        let share = share()
        let own = Self.places(of: share)
        let links = own.compactMap { places[$0] }
        if let free = links.first(where: { $0.load() == .free }) { return Choice(link: free, share: share) }
        var empty = own.first { places[$0] == nil }
        if empty == nil, !all.contains(where: { $0.serves(share) && $0.load() != .free }) {
            if let free = all.first(where: { $0.load() == .free }) { return Choice(link: free, share: share) }
            empty = places.firstIndex { $0 == nil }
        }
        if let empty { wanted = empty }
        let usable = links.filter { $0.load() != .full }
        turn += 1
        return Choice(link: usable.isEmpty ? nil : usable[turn % usable.count], wantsAnother: empty != nil, share: share)
    }

    /// Returns false if every place is taken.
    func add(_ link: Link) -> Bool {
        guard let place = places[wanted] == nil ? wanted : places.firstIndex(where: { $0 == nil }) else { return false }
        places[place] = link
        return true
    }

    func remove(_ link: Link) {
        if let place = places.firstIndex(where: { $0 === link }) { places[place] = nil }
    }

    /// Each process has its own seed for hashes, so nobody can choose a name to share another owner's places.
    private static func places(of share: LinkShare) -> [Int] {
        var others = Array(1..<8)
        var rest = share.hashValue.magnitude
        var chosen = [0]
        for _ in 0..<3 {
            let (quotient, index) = rest.quotientAndRemainder(dividingBy: UInt(others.count))
            chosen.append(others.remove(at: Int(index)))
            rest = quotient
        }
        return chosen
    }
}
