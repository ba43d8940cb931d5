// `piko explain`: finds a URL's endpoint with the code that routes requests, but sends nothing.

import PikoBase
import PikoConfig
import PikoControl
import PikoDocuments
import PikoMemory
import PikoServerSettings
import PikoWire

/// Answers one question.
struct URLResolver {
    private var question: ExplainQuestion
    private let port: ProxyPort
    private var answer = Explanation()
    private var resolved = ResolvedURL()

    private init(_ question: ExplainQuestion, _ port: ProxyPort) {
        self.question = question
        self.port = port
    }

    static func resolve(_ question: ExplainQuestion, at port: ProxyPort) -> ResolvedURL {
        var resolver = URLResolver(question, port)
        do throws(HTTPError) {
            let name = try resolver.resolve()
            resolver.noteOwner(of: name)
        } catch {
            resolver.answer.refuse("\(error.reason)")
        }
        resolver.resolved.explanation = resolver.answer
        resolver.resolved.host = resolver.question.host
        return resolver.resolved
    }

    /// Returns its whole name.
    private mutating func resolve() throws(HTTPError) -> String {
        let number = UInt16(clamping: question.port)
        let isUDP = question.scheme == .udp
        if let own = port.config.ports.first(where: { $0.isUDP == isUDP && $0.route != .redirect && $0.address.numbers ~= number }) {
            return try resolve(number, of: own)
        }
        if isUDP || question.scheme == .tcp { throw HTTPError(status: 404, reason: "proxy.ports has no such port") }
        completeQuestion()
        if let owner = port.hosts.places.map.place(of: question.host).owner { answer.owner = OwnerFields(of: owner) }
        if question.scheme != .http, port.config.passthrough.isEnabled, let name = ServerNames(port).passedThroughAtProxy(question.host) {
            answer.way = .name
            resolved.scheme = .tls
            answer.notes.append("TLS is passed through to the service.")
            return name
        }
        resolved.scheme = question.scheme == .http ? .http : .https
        return try resolveRequest()
    }

    /// Says what the answer assumes about a bare name, or about a port that the server lacks.
    private mutating func completeQuestion() {
        let usual = port.entrances.roles.ownHosts.usual
        if usual.name.hasPrefix("*."), question.host != usual.domain, !question.host.contains(where: ".:".contains) {
            question.host += usual.name.dropFirst()
            answer.notes.append("This is the answer for \(question.host).")
        }
        let own = Int(port.config.bindAddress.port)
        if own != 0, ![own, 80, 443].contains(question.port), !port.config.publicURL.hasSuffix(":\(question.port)") {
            answer.notes.append("The server has no port \(question.port). This is the answer for its proxy port, \(own).")
        }
    }

    private mutating func resolve(_ number: UInt16, of own: TCPPortConfig) throws(HTTPError) -> String {
        resolved.isExtraPort = true
        resolved.scheme = own.isUDP ? .udp : .tcp
        if own.route == .sni { resolved.scheme = .tls }
        answer.way = own.route == .agents ? .claim : .port
        if let owner = port.hosts.places.map.grantee(of: .port(number)) { answer.owner = OwnerFields(of: owner) }
        let name: String? =
            switch own.route {
            case .sni: ServerNames(port).passedThrough(question.host)
            case .agents: own.isUDP ? port.claimTable.endpoint(ofUDPPort: number) : port.claimTable.endpoint(ofPort: number)
            default: own.endpointID
            }
        guard let name else { throw HTTPError(status: 404, reason: "no agent has claimed this port or name") }
        return name
    }

    private mutating func resolveRequest() throws(HTTPError) -> String {
        let request = Array("GET \(question.path) HTTP/1.1\r\nHost: \(question.host)\r\n\r\n".utf8)
        var parser = HeadParser(kind: .request)
        var head = Head()
        guard (try? parser.parse(request.span, into: &head)) == .complete else { throw HTTPError(status: 400, reason: "invalid request") }
        try port.entrances.roles.checkClient(head, request.span)
        var target = EndpointResolver()
        try target.read(head, request.span, isOurs: false, last: nil, port)
        _ = target.allowSimilar(head, port)
        answer.way = target.routed == nil ? .name : target.isOnlyClaimed ? .claim : .route
        resolved.route = target.course?.plan.name
        if target.routed?.rewrite != nil || target.routed?.strippedBytes ?? 0 > 0 {
            var path = ByteBuffer()
            HeadWriter.writeTarget(head, request.span, routed: target.routed, into: &path)
            answer.notes.append("The service gets the path \(String(decoding: [UInt8](copying: path.span), as: UTF8.self)).")
        }
        let similar = question.similar.map { RemoteEntry(node: $0, listeners: 1) }
        let tenants = port.authentications.tenants
        switch target.asked?.choose(similar, isTenant: { tenants.named($0) != nil }) {
        case .endpoint(let name)?:
            if target.tenant == nil, !NameSearch.tenant(name).isEmpty { answer.way = .inference }
            return name
        case .severalTenants?: throw HTTPError(status: 502, reason: "several tenants have this endpoint")
        default: return target.endpoint?.name ?? ""
        }
    }

    private mutating func noteOwner(of name: String) {
        let owners = port.hosts.places.map
        let owner = owners.owner(ofEndpoint: name)
        answer.endpoint = name
        answer.owner = OwnerFields(of: owner)
        if answer.way == .route || answer.way == .name, let other = owners.overridden(at: question.host, by: owner) {
            let byToken = "The host belongs to \(other.phrase), who has no route for it. Only the operator's own tokens can serve it."
            answer.notes.append(answer.way == .name ? byToken : "The operator's route overrides \(other.phrase), who would have this host.")
        }
    }
}
