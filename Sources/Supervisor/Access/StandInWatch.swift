// Lists the stand-ins that routes leave out, and those that an agent's own guard does not cover.
//
// There may be very many, and the supervisor accepts no client meanwhile. So each look judges as many as it has time for, in turn.

import PikoBase
import PikoControl
import PikoFeatureSeam
import PikoReactor
import PikoServerSettings
import PikoTelemetry

/// The latest findings about all routes' stand-ins.
final class StandInWatch: NodeFeature {
    private struct Key: Hashable, Comparable {
        let route: String
        let standIn: String

        static func < (one: Key, other: Key) -> Bool { (one.route, one.standIn) < (other.route, other.standIn) }
    }

    private struct Finding {
        let objection: StandInObjection?
        let text: String
        let since: UInt64
    }

    private let lifecycle: Lifecycle
    private let registry: Registry
    private let reporter: AccessReporter
    private let demands: GuardDemands
    private let kind: (_ endpoint: ExactName) -> EndpointKind?
    /// Nil after a change of the configuration.
    private var known: [(route: OwnedRoute, standIn: String)]?
    private var turn = 0
    private var findings: [Key: Finding] = [:]

    private static let lookTime = Duration.milliseconds(10)
    /// So many are judged even if the first has used up the time.
    private static let lookMin = 64
    private static let problemsMax = 20

    init(
        lifecycle: Lifecycle, registry: Registry, reporter: AccessReporter, demands: GuardDemands,
        kind: @escaping (ExactName) -> EndpointKind?
    ) {
        self.lifecycle = lifecycle
        self.registry = registry
        self.reporter = reporter
        self.demands = demands
        self.kind = kind
    }

    func configurationChanged() { known = nil }

    var problems: [Problem] {
        look()
        return findings.keys.sorted().prefix(Self.problemsMax).compactMap { findings[$0] }.map {
            Problem(.configuration, .warning, since: $0.since, $0.text)
        }
    }

    /// Describes any route with a plan.
    func reports() -> (OwnedRoute) -> RouteReport {
        look()
        return { [findings] route in RouteReport(route) { findings[Key(route: route.name, standIn: $0)]?.objection } }
    }

    private func look() {
        let all = known ?? readRoutes()
        if all.isEmpty { return }
        let map = reporter.current
        let end = SystemClock.now + Self.lookTime
        for count in all.indices {
            if count >= Self.lookMin, SystemClock.now >= end { break }
            turn = (turn + 1) % all.count
            let (route, standIn) = all[turn]
            let key = Key(route: route.name, standIn: standIn)
            let objection = map.objection(to: standIn, of: route, kind: kind(ExactName(standIn)))
            let text = objection.map { RouteReport.leftOut(standIn, of: route, $0) } ?? uncovered(standIn, of: route)
            findings[key] = text.map { Finding(objection: objection, text: $0, since: findings[key]?.since ?? StateFolder.now) }
        }
    }

    private func readRoutes() -> [(route: OwnedRoute, standIn: String)] {
        let all = lifecycle.setup.config.plannedRoutes.flatMap { route in route.standIns.map { (route: route, standIn: $0) } }
        let keys = Set(all.map { Key(route: $0.route.name, standIn: $0.standIn) })
        findings = findings.filter { keys.contains($0.key) }
        known = all
        return all
    }

    /// Only an agent's node knows all its guards, and the server can check none of them for another endpoint.
    private func uncovered(_ standIn: String, of route: OwnedRoute) -> String? {
        guard registry.routes.localCount(route.main) > 0 else { return nil }
        let own = registry.routes.localCount(standIn) > 0 ? demands.shared(at: standIn) : []
        let missing = demands.shared(at: route.main).subtracting(own).subtracting(demands.demanded(at: standIn))
        guard let first = AgentGuard.allCases.first(where: missing.contains) else { return nil }
        return "route \(route.name): the agent of \(route.main) protects it with \(first.phrase), which does not cover \(standIn); "
            + "put the guard into a rule"
    }
}
