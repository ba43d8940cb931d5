// The elements of a list of maps, such as one port or one login provider, in `SettingValues`. Pure.

extension SettingValues {
    struct Element {
        /// Such as "proxy.ports.0.".
        let prefix: String
        /// By the keys after the prefix.
        var texts: [String: [String]] = [:]

        /// Each list has one of these.
        static let namingKeys = ["id", "bind_addr"]

        /// What stays the same when an element changes or moves.
        var name: [String] { Self.namingKeys.flatMap { texts[$0] ?? [] } + (texts["protocol"] ?? ["tcp"]) }
    }

    /// In the order of the list. None for any other key.
    func elements(of list: String) -> [Element] {
        var found: [Int: Element] = [:]
        for (key, items) in texts {
            guard let place = Self.element(of: key), place.list == list else { continue }
            found[place.index, default: Element(prefix: "\(list).\(place.index).")].texts[place.key] = items
        }
        return found.sorted { $0.key < $1.key }.map(\.value)
    }

    /// The other's lists continue these.
    package func appending(_ other: SettingValues) -> SettingValues {
        var result = self
        for key in other.keys {
            result.texts[key, default: []] += other.texts[key, default: []]
            for (index, element) in zip(elements(of: key).count..., other.elements(of: key)) {
                for (name, items) in element.texts { result.texts["\(key).\(index).\(name)"] = items }
            }
        }
        return result
    }
}
