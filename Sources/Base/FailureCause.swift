// Why a request failed, or an agent was rejected. One list for everything that reports failures: the access log (`cause`), the metrics' label,
// the status routes, the page and the `x-piko-cause` field of responses all use `name`.

/// Why a request failed, or an agent was rejected. The raw value is a place in shared memory: append new causes, never change one.
public enum FailureCause: UInt8, CaseIterable, Sendable {
    // The endpoint's agents and their service.

    case noAgent = 0
    case agentBusy = 1
    case serviceUnhealthy = 2
    case serviceUnreachable = 3
    case serviceTimeout = 4
    case serviceDisconnected = 5
    case serviceError = 6
    case invalidResponse = 7
    case notHTTP = 8
    case nodeUnreachable = 9

    // The client and its request.

    case clientLeft = 10
    case clientTimeout = 11
    case invalidRequest = 12
    case ambiguousEndpoint = 13
    case unknownTenant = 14
    case tenantSuspended = 15
    case addressDenied = 16
    case requestLimit = 17
    case streamLimit = 18

    // The token of a client or an agent.

    case tokenMissing = 19
    case tokenMalformed = 20
    case tokenUnknownKey = 21
    case tokenSignature = 22
    case tokenExpired = 23
    case tokenNotYetValid = 24
    case tokenIssuer = 25
    case tokenAudience = 26
    case tokenEndpoint = 27
    case tokenRevoked = 28

    // Agents alone.

    case tunnelLimit = 29
    case draining = 30

    // Whoever runs the server.

    case disconnected = 31

    // Of any kind.

    case noGRPC = 32
    case byteLimit = 33

    // The server itself.

    case workerFailed = 34
    case descriptorLimit = 35

    // Routes, ports and claims.

    case misdirected = 36
    case wrongKind = 37
    case claimRefused = 38

    // Rules for visitors.

    case loginRequired = 39
    case loginDenied = 40
    case loginFailed = 41
    case loginUnavailable = 42
    case crossOrigin = 43
    case authRefused = 44
    case authUnavailable = 45
    case bodyLimit = 46
    case rulesUnproven = 47
    case webhookSignature = 48

    // Requests that circle.

    case loopDetected = 49

    // The server, under overload.

    case overloaded = 50

    // Only in an agent's own log.

    case tunnelLost = 51

    /// How many causes there is room for in shared memory.
    public static let countMax = 99

    /// The word for programs.
    public var name: StaticString {
        switch self {
        case .noAgent: "no_agent"
        case .agentBusy: "agent_busy"
        case .serviceUnhealthy: "service_unhealthy"
        case .serviceUnreachable: "service_unreachable"
        case .serviceTimeout: "service_timeout"
        case .serviceDisconnected: "service_disconnected"
        case .serviceError: "service_error"
        case .invalidResponse: "invalid_response"
        case .notHTTP: "not_http"
        case .nodeUnreachable: "node_unreachable"
        case .clientLeft: "client_left"
        case .clientTimeout: "client_timeout"
        case .invalidRequest: "invalid_request"
        case .ambiguousEndpoint: "ambiguous_endpoint"
        case .unknownTenant: "unknown_tenant"
        case .tenantSuspended: "tenant_suspended"
        case .addressDenied: "address_denied"
        case .requestLimit: "request_limit"
        case .streamLimit: "stream_limit"
        case .tokenMissing: "token_missing"
        case .tokenMalformed: "token_malformed"
        case .tokenUnknownKey: "token_unknown_key"
        case .tokenSignature: "token_signature"
        case .tokenExpired: "token_expired"
        case .tokenNotYetValid: "token_not_yet_valid"
        case .tokenIssuer: "token_issuer"
        case .tokenAudience: "token_audience"
        case .tokenEndpoint: "token_endpoint"
        case .tokenRevoked: "token_revoked"
        case .tunnelLimit: "tunnel_limit"
        case .draining: "draining"
        case .disconnected: "disconnected"
        case .noGRPC: "no_grpc"
        case .byteLimit: "byte_limit"
        case .workerFailed: "worker_failed"
        case .descriptorLimit: "descriptor_limit"
        case .misdirected: "misdirected"
        case .wrongKind: "wrong_kind"
        case .claimRefused: "claim_refused"
        case .loginRequired: "login_required"
        case .loginDenied: "login_denied"
        case .loginFailed: "login_failed"
        case .loginUnavailable: "login_unavailable"
        case .crossOrigin: "cross_origin"
        case .authRefused: "auth_refused"
        case .authUnavailable: "auth_unavailable"
        case .bodyLimit: "body_limit"
        case .rulesUnproven: "rules_unproven"
        case .webhookSignature: "webhook_signature"
        case .loopDetected: "loop_detected"
        case .overloaded: "overloaded"
        case .tunnelLost: "tunnel_lost"
        }
    }

    /// What happened, in plain words. It follows "shop:" on the page and ends a line of the log.
    public var text: StaticString {
        switch self {
        case .noAgent: "no agent serves this endpoint"
        case .agentBusy: "no agent took the request in time"
        case .serviceUnhealthy: "the service fails its health checks"
        case .serviceUnreachable: "the agent can't connect to its service"
        case .serviceTimeout: "the service didn't answer in time"
        case .serviceDisconnected: "the service or its agent disconnected before the response was complete"
        case .serviceError: "the service answered with an error (5xx)"
        case .invalidResponse: "the service's response is not valid HTTP"
        case .notHTTP: "the service doesn't speak HTTP; it may be a TCP endpoint"
        case .nodeUnreachable: "the node that has the agent is unreachable"
        case .clientLeft: "the client disconnected before the end of the response"
        case .clientTimeout: "the client was too slow"
        case .invalidRequest: "the request is not valid"
        case .ambiguousEndpoint: "several tenants have this endpoint"
        case .unknownTenant: "there is no such tenant"
        case .tenantSuspended: "the tenant is suspended"
        case .addressDenied: "an access list rejects this address"
        case .requestLimit: "the request rate limit is reached (max_request_rate)"
        case .streamLimit: "the limit of concurrent requests is reached (max_streams)"
        case .tokenMissing: "the token is missing"
        case .tokenMalformed: "the token is malformed"
        case .tokenUnknownKey: "the token is signed with an unknown key, or its tenant ID is missing"
        case .tokenSignature: "the token's signature is wrong, or its tenant ID is missing"
        case .tokenExpired: "the token has expired"
        case .tokenNotYetValid: "the token is not valid yet"
        case .tokenIssuer: "the token has the wrong issuer"
        case .tokenAudience: "the token has the wrong audience"
        case .tokenEndpoint: "the token doesn't permit this endpoint"
        case .tokenRevoked: "the token is revoked"
        case .tunnelLimit: "the limit of agents or endpoints is reached (max_tunnels, max_endpoints)"
        case .draining: "the node or agent is draining, or its grace period has ended"
        case .disconnected: "an operator ended the connection"
        case .byteLimit: "the limit of bytes per second is reached"
        case .workerFailed: "the server's worker that had the request crashed or froze"
        case .descriptorLimit: "the server is out of file descriptors"
        case .misdirected: "no route leads from this host, path or port to an endpoint"
        case .wrongKind: "a TCP stream where the rules allow only HTTP, or HTTP to a TCP or TLS endpoint"
        case .claimRefused: "the agent may not claim this host or port"
        case .loginRequired: "the visitor has not logged in"
        case .loginDenied: "the rules don't admit the visitor who has logged in"
        case .loginFailed: "a login was refused, took too long, or began in another browser or at an unknown host"
        case .loginUnavailable: "the login provider is unreachable, or its answer is not valid"
        case .crossOrigin: "a page of another origin sent the request with the visitor's session"
        case .authRefused: "the forward auth service refused the request"
        case .authUnavailable: "the forward auth service is unreachable or failed, or the keys of a token's issuer are missing"
        case .bodyLimit: "the request body is too large"
        case .rulesUnproven: "the request came by a node or stream that did not check the endpoint's rules"
        case .webhookSignature: "the webhook's signature is missing, wrong or outdated"
        case .loopDetected: "a service keeps sending the request back to Piko"
        case .overloaded: "the server is short of CPU or memory"
        case .tunnelLost: "the agent lost its connection to the server"
        case .noGRPC: "no agent of this endpoint can carry gRPC; upgrade or restart the agent, and use an http listener"
        }
    }

    /// Whether the endpoint failed, rather than the client or its token.
    public var isOfEndpoint: Bool { rawValue <= FailureCause.nodeUnreachable.rawValue || self == .noGRPC || isOfServer }

    /// Whether a node or worker failed. The service may be fine.
    public var isOfServer: Bool { self == .nodeUnreachable || self == .workerFailed || self == .descriptorLimit || self == .overloaded }

    /// Whether the service failed.
    public var isOfService: Bool { (FailureCause.serviceUnhealthy.rawValue...FailureCause.notHTTP.rawValue).contains(rawValue) }

    /// Whether an agent's own rules refuse visitors for it.
    public var isAgentsRefusal: Bool {
        [.loginRequired, .loginDenied, .addressDenied, .rulesUnproven, .bodyLimit, .webhookSignature].contains(self)
    }

    /// Whether clients are told the word. They learn neither what is wrong with a token nor which tenants exist.
    public var isPublic: Bool {
        self != .unknownTenant && !(FailureCause.tokenMissing.rawValue...FailureCause.tokenRevoked.rawValue).contains(rawValue)
    }

    /// The cause in a reset between workers or nodes. Zero stands for none, so it is the raw value plus one.
    public var resetCode: UInt8 { self == .tunnelLost ? 0 : rawValue + 1 }

    /// Nil for zero, and for the causes of later versions.
    public init?(resetCode: some BinaryInteger) {
        guard let code = UInt8(exactly: resetCode), code > 0 else { return nil }
        guard let cause = FailureCause(rawValue: code - 1), cause.resetCode == code else { return nil }
        self = cause
    }

    /// The cause with that name.
    public init?(name: some StringProtocol) {
        guard let cause = Self.allCases.first(where: { "\($0.name)" == name }) else { return nil }
        self = cause
    }
}
