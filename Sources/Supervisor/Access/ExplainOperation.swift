// /api/v1/explain: an endpoint's entry points. For a URL, a worker first finds the endpoint with the code that routes requests.

import PikoBase
import PikoConfig
import PikoControl
import PikoDocuments
import PikoFeatureSeam
import PikoJSON
import PikoReactor
import PikoServerSettings

struct ExplainOperation: OperationSource {
    private typealias Question = Call<NoInput, Explanation>

    let registry: Registry
    let inquiries: Inquiries
    let reporter: AccessReporter
    let survey: AgentGuardSurvey

    private static let routesMax = 8

    var operations: [Operation] {
        let parameters = [
            Parameter("url", String.self, "An http, https, tls, tcp or udp URL, a host, a port's number, or an endpoint."),
            Parameter("endpoint", String.self, "In place of url: NAME or TENANT/NAME, even if it looks like a host or a port."),
        ]
        return [
            Operation(
                "explain", .get("explain"), parameters: parameters, "Tell who owns an endpoint or a URL, and who has access.", run: explain)
        ]
    }

    private func explain(_ call: Question) throws {
        let text = call.query["url"] ?? ""
        if let name = call.query["endpoint"] ?? endpoint(meantBy: text) {
            if agents(of: name) == 0, let problem = Self.mistake(in: text) ?? Rule.endpoint(NameSearch.ownName(name)) {
                throw Refusal(field: call.query["endpoint"] == nil ? "url" : "endpoint", problem)
            }
            var answer = describe(endpoint: name)
            answer.url = text
            return reply(answer, to: call)
        }
        var question = try ExplainQuestion(url: Self.port(in: text).map(url(ofPort:)) ?? text)
        if question.scheme == .tcp, question.port == Int(reporter.current.config.proxy.bindAddress.port), !isExtraPort(question.port) {
            throw Refusal(field: "url", "\(question.port) is the proxy port, which leads to many endpoints; name an endpoint or its URL")
        }
        resolve(question, call) { exact in
            guard let name = exact.endpoint, exact.way == .name, exact.agents == 0 else { return reply(exact, to: call) }
            question.similar = Array(similar(to: name).prefix(4))
            if question.similar.isEmpty { return reply(exact, to: call) }
            resolve(question, call) { reply($0, to: call) }
        }
    }

    // MARK: What was asked

    /// Nil for a URL, a host or a port.
    private func endpoint(meantBy text: String) -> String? {
        if agents(of: text) > 0 { return text }
        if text.isEmpty || text.contains(":") || Self.port(in: text) != nil { return nil }
        let map = reporter.current
        let words = text.split(separator: "/", omittingEmptySubsequences: false).map(String.init)
        if words.count > 2 || words.contains("") { return nil }
        let isOfTenant = words.count == 2 && map.tenant(named: words[0]) != nil
        let startsWithHost = words[0].contains(".") || agents(of: words[0]) > 0
        if startsWithHost, !isOfTenant { return nil }
        // As in a host, the case of letters doesn't count, and a tenant may be inferred.
        let owner = map.owners.owner(ofEndpoint: text)
        let others = similar(to: text).filter { owner == .operator || map.owners.owner(ofEndpoint: $0) == owner }
        return others.count == 1 ? others[0] : text
    }

    /// For a text that would otherwise count as the name of an offline endpoint.
    private static func mistake(in text: String) -> String? {
        if text.contains("*") { return "\"\(text)\" is a pattern; name one endpoint" }
        return Int(text) == nil ? nil : "\(text) is not a port; use 1 to 65535"
    }

    private func isExtraPort(_ number: Int) -> Bool {
        reporter.current.config.proxy.ports.contains { !$0.isUDP && $0.address.numbers.contains(UInt16(clamping: number)) }
    }

    private static func port(in text: String) -> UInt16? { ClaimName.portNumber(text.hasPrefix(":") ? String(text.dropFirst()) : text) }

    private func url(ofPort number: UInt16) -> String {
        let config = reporter.current.config
        let ports = config.proxy.ports.filter { $0.address.numbers.contains(number) }
        let isUDP = !ports.isEmpty && ports.allSatisfy(\.isUDP)
        return "\(isUDP ? "udp" : "tcp")://\(config.server.domain.isEmpty ? "localhost" : config.server.domain):\(number)"
    }

    private func resolve(_ question: ExplainQuestion, _ call: Question, _ done: @escaping (Explanation) -> Void) {
        // No earlier answer may be reused: the caller may just have changed a route.
        let text = ExplainQuestion.prefix + question.json.updating(fields: ["time": .count(SystemClock.now.nanoseconds)]).documentText
        guard text.utf8.count <= ControlLimits.reportPathBytesMax else {
            return call.refuse(Refusal(field: "url", "is too long; shorten its path"))
        }
        let newest = registry.processes.workers.filter(\.isServing).max { $0.worker < $1.worker }
        let busy = Refusal(.tryAgain, "no worker has answered; try again")
        let isAsked = inquiries.ask(text, newest.map { [$0] } ?? []) { answer in
            guard let json = JSONValue(document: answer.elements) else { return call.refuse(busy) }
            var explanation = describe(ResolvedURL(json), port: UInt16(clamping: question.port))
            explanation.url = call.query["url"] ?? ""
            done(explanation)
        }
        if !isAsked { call.refuse(busy) }
    }

    // MARK: The answer

    private func reply(_ explanation: Explanation, to call: Question) {
        guard let name = explanation.endpoint, explanation.agents > 0, !explanation.ways.isEmpty else { return call.reply(explanation) }
        survey.guards(of: name) { guards in
            var answer = explanation
            answer.add(agentGuards: guards)
            call.reply(answer)
        }
    }

    private func describe(endpoint name: String) -> Explanation {
        let map = reporter.current
        let exposure = self.exposure(of: name, in: map)
        let all = exposure.all
        var answer = Explanation()
        answer.endpoint = name
        answer.owner = OwnerFields(of: map.owners.owner(ofEndpoint: name))
        answer.agents = agents(of: name)
        answer.ways = all.map { WayDocument($0) }
        if answer.agents == 0 { answer.notes.append("No agent is connected. This is the access with an HTTP agent.") }
        let routes = map.plannedRoutes.lazy.filter { $0.main == name } + (map.standIns[name] ?? [])
        answer.notes += routes.prefix(Self.routesMax).map { note(on: $0, in: map) }
        guard let easiest = all.easiest else { return answer }
        answer.way = easiest.address.kind
        add(easiest, of: exposure, to: &answer)
        return answer
    }

    private func describe(_ resolved: ResolvedURL, port: UInt16) -> Explanation {
        var answer = resolved.explanation
        answer.agents = answer.endpoint.map(agents) ?? 0
        guard let name = answer.endpoint, let kind = answer.way, let scheme = resolved.scheme else { return answer }
        var address = EndpointAddress(kind, scheme, host: resolved.host, port: port)
        address.isExtraPort = resolved.isExtraPort
        let exposure = self.exposure(of: name, in: reporter.current)
        let entry = exposure.entry(at: address)
        answer.ways = [WayDocument(entry)]
        if let routeName = resolved.route {
            let map = reporter.current
            answer.notes += map.plannedRoutes.filter { $0.name == routeName }.map { note(on: $0, in: map) }
        }
        add(entry, of: exposure, to: &answer)
        return answer
    }

    private func note(on route: OwnedRoute, in map: AccessMap) -> String {
        let kind = reporter.offers().kind
        let report = RouteReport(route) { map.objection(to: $0, of: route, kind: kind(ExactName($0))) }
        return "Route \(route.name): \(report.text)"
    }

    private func add(_ entry: EntryPoint, of exposure: Exposure, to answer: inout Explanation) {
        answer.verdict = WayVerdict(entry)
        let (applied, excepted) = reporter.current.documents(ofRulesAt: exposure.endpoint.name)
        if !applied.isEmpty { answer.rules = applied }
        if !excepted.isEmpty { answer.excepted = excepted }
        if let note = reporter.current.limitsNote(of: exposure.endpoint.name) { answer.notes.append(note) }
        if entry.closure == .closedTenant || entry.closure == .closedUser {
            answer.notes.append("It would get what another owner of its name had; see piko server status problems.")
        }
        if entry.guards.needsToken, exposure.endpoint.tenant?.isPublic == true {
            answer.notes.append("A public tenant has no tokens for clients, so only the operator's own tokens and users with reach pass.")
        }
        guard let easiest = exposure.all.easiest, easiest.closure == nil else {
            if let closure = entry.closure { answer.refuse(closure.rawValue) }
            return
        }
        if entry.closure != nil || easiest.guards.barriers.count < entry.guards.barriers.count {
            answer.notes.append("Visitors also come by \(easiest.address.text); see piko explain \(exposure.endpoint.name).")
        }
    }

    private func exposure(of name: String, in map: AccessMap) -> Exposure {
        var facts = map.facts(of: name, reporter.offers())
        if agents(of: name) == 0, facts.kind == .http { facts.kind = nil }
        facts.sharesName = similar(to: NameSearch.ownName(name)).contains { $0 != name }
        return map.exposure(of: facts)
    }

    /// The connected endpoints that a host with this name could mean.
    private func similar(to name: String) -> [String] {
        registry.routes.search(NameSearch.folded(name), lostWithin: .zero, now: SystemClock.now).map(\.node)
    }

    private func agents(of endpoint: String) -> Int {
        registry.routes.lookup(endpoint).entries.reduce(Int(registry.routes.remote.listeners(of: endpoint))) { $0 + Int($1.tunnels) }
    }
}
