// Warns before a change of the fleet's keys strands devices, whose tunnels may be the only way to them.

extension FleetConfig {
    /// Empty unless a key is removed.
    package func warnings(replacing old: FleetConfig) -> [String] {
        guard let signing = old.keys.first, !old.keys.allSatisfy(keys.contains) else { return [] }
        let lost = keys.contains(signing) ? "devices and images that still use it" : "all enrolled devices, including tenants',"
        let remedy = "copy one to each device first, unless a break-in is going on (docs/theft.md)"
        return ["fleet.key_file: without the removed key, \(lost) are out of reach until they have a new enrolment token; \(remedy)"]
    }
}
