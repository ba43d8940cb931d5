// A route's `RoutePlan`, in the form that requests need, and what this worker has learned about the route's endpoints.

import PikoBase
import PikoMemory
import PikoServerSettings
import PikoText
import PikoTransport
import PikoWire

/// The plan of one route.
final class PreparedPlan {
    /// What Piko sends in place of a service's response.
    enum Answer {
        case redirect(RouteRedirect, status: Int)
        case page(OwnAnswer)
    }

    private struct Member {
        let name: String
        /// Whether the names alone show that it has the owner of `endpoint_id`.
        let hasSameOwner: Bool
        /// Its rule that `endpoint_id` lacks, for one version of the rules.
        var ownRule: (version: Int, pattern: String?)?
        var restsUntil = Instant(nanoseconds: 0)
        /// The table's entry, as long as it is known there.
        var endpoint: Endpoint?
    }

    let name: String
    let answer: Answer?
    let rewrite: PathRewrite?
    let unavailable: OwnAnswer?
    let shares: [(place: Int, percent: Int)]
    let fallback: [Int]
    /// Set if a header chooses the endpoint.
    let vary: VaryNames?
    /// In lower case.
    private let headerName: [UInt8]
    private let choices: [(value: [UInt8], place: Int)]
    /// `endpoint_id`, and then the stand-ins.
    private var members: [Member]

    /// For so long after a failure, an endpoint comes last.
    private static let restTime = Duration.seconds(1)

    init(_ owned: OwnedRoute) {
        let written = owned.route.plan
        let plan = written.answers ? RoutePlan() : written
        let names = [owned.main] + owned.standIns
        func place(_ endpoint: String) -> Int { names.firstIndex(of: owned.wholeName(endpoint)) ?? EndpointOrder.main }
        name = owned.name
        answer = Self.answer(of: written)
        rewrite = plan.rewrite.isEmpty ? nil : PathRewrite(from: owned.route.path, to: plan.rewrite)
        unavailable = plan.unavailable.isEmpty ? nil : Self.page(plan.unavailable, status: 503)
        shares = plan.shares.map { (place($0.endpoint), $0.percent) }
        fallback = plan.fallback.map(place)
        vary = plan.headerName.isEmpty ? nil : VaryNames(plan.headerName)
        headerName = plan.headerName.utf8.map(ASCII.lowercased)
        choices = plan.choices.map { (Array($0.value.utf8), place($0.endpoint)) }
        let recipient = OperatorEndpoints.recipient(of: owned.main)
        members = names.map { Member(name: $0, hasSameOwner: OperatorEndpoints.recipient(of: $0) == recipient) }
    }

    private static func answer(of plan: RoutePlan) -> Answer? {
        if !plan.redirect.isEmpty { return .redirect(RouteRedirect(to: plan.redirect), status: plan.status) }
        return plan.respond.isEmpty ? nil : .page(page(plan.respond, status: plan.status))
    }

    private static func page(_ text: String, status: Int) -> OwnAnswer {
        let type =
            switch text.utf8.first(where: { $0 > 0x20 }) {
            case UInt8(ascii: "<"): "text/html; charset=utf-8"
            case UInt8(ascii: "{"): "application/json"
            default: "text/plain; charset=utf-8"
            }
        let caching = status >= 500 ? "Cache-Control: no-store\r\n" : ""
        var page = OwnAnswer(status: status, fields: Array("Content-Type: \(type)\r\n\(caching)".utf8), body: Array(text.utf8))
        page.isPlanned = true
        return page
    }

    /// The endpoint that the first line of the route's header names.
    func pinnedPlace(_ head: borrowing Head, _ bytes: Span<UInt8>) -> Int? {
        if choices.isEmpty { return nil }
        // Not the other spellings that a rule removes: a cache would not know that they matter.
        for field in head.fields where field.name.count == headerName.count {
            guard zip(field.name, headerName).allSatisfy({ ASCII.lowercased(bytes[$0]) == $1 }) else { continue }
            let value = [UInt8](copying: bytes.extracting(field.value))
            return choices.first { $0.value == value }?.place
        }
        return nil
    }

    // MARK: Its endpoints

    func endpoint(at place: Int, _ port: ProxyPort) -> Endpoint {
        if let known = members[place].endpoint, known.isKnown { return known }
        let endpoint = port.routes.endpoint(named: members[place].name)
        members[place].endpoint = endpoint
        return endpoint
    }

    func isLeftOut(_ place: Int, _ port: ProxyPort) -> Bool {
        if place == EndpointOrder.main { return false }
        let (main, name) = (members[EndpointOrder.main].name, members[place].name)
        let visitors = port.authentications.visitors
        if members[place].ownRule?.version != visitors.version {
            let pattern = StandInObjection.firstRule(of: visitors.rules(of: name), missingFrom: visitors.rules(of: main))
            members[place].ownRule = (visitors.version, pattern)
        }
        let places = port.hosts.places
        let hasSameOwner = members[place].hasSameOwner || places.map.owner(ofEndpoint: name) == places.map.owner(ofEndpoint: main)
        let kind = port.claimTable.kind(of: name)
        return StandInObjection(kind: kind, hasSameOwner: hasSameOwner, ownRule: members[place].ownRule?.pattern) != nil
    }

    func isResting(_ place: Int, at now: Instant) -> Bool { now < members[place].restsUntil }

    func rest(_ place: Int, from now: Instant) { members[place].restsUntil = now + Self.restTime }
}
