// Hosts and ports that lead to an endpoint.

/// A name, and where it leads.
package struct ClaimTarget: Document {
    package enum Kind: String, FieldWord {
        case host, port
        /// From the configuration. Only the status lists these.
        case route
    }

    package var kind = Kind.host
    package var name = ""
    package var endpoint = ""
    package var tenant: String?

    package init() {}

    package mutating func map(_ fields: inout Fields) {
        fields.map("type", &kind)
        fields.map("name", &name)
        fields.map("endpoint", &endpoint)
        fields.optional("tenant", &tenant)
    }
}

package struct ClaimDocument: Document {
    package enum State: String, FieldWord {
        case active, held, blocked
    }

    package var target = ClaimTarget()
    package var state = State.held
    package var ageSeconds: UInt64 = 0
    package var heldUntil: DateTime?

    package init() {}

    package mutating func map(_ fields: inout Fields) {
        target.map(&fields)
        fields.map("state", &state)
        fields.map("age_seconds", &ageSeconds)
        fields.optional("held_until", &heldUntil)
    }
}

package struct RouteDocument: Document {
    package var target = ClaimTarget()
    package var stripsPath: Bool?
    /// What its optional keys do, in words.
    package var plan: String?
    /// Set if it has stand-ins.
    package var endpoints: [RouteEndpointDocument]?
    private var state = "configured"

    package init() {}

    package mutating func map(_ fields: inout Fields) {
        target.map(&fields)
        fields.map("state", &state)
        fields.optional("strip_path", &stripsPath)
        fields.optional("plan", &plan)
        fields.optional("endpoints", &endpoints)
    }
}

/// One of several endpoints of a route.
package struct RouteEndpointDocument: Document {
    /// The whole name.
    package var endpoint = ""
    /// The percentage of requests that try it first.
    package var share = 0
    /// The values of the route's header that choose it.
    package var headerValues: [String] = []
    /// Its place in `fallback`, from 1.
    package var fallback: Int?
    /// Why it gets no request.
    package var leftOut: String?

    package init() {}

    package mutating func map(_ fields: inout Fields) {
        fields.map("endpoint", &endpoint)
        fields.map("share", &share)
        fields.map("header_values", &headerValues)
        fields.optional("fallback", &fallback)
        fields.optional("left_out", &leftOut)
    }
}

/// What `piko server release` sends.
package struct ReleaseRequest: RequestDocument {
    package var host: String?
    package var port: String?

    package init() {}

    package mutating func map(_ fields: inout Fields) {
        fields.optional("host", &host)
        fields.optional("port", &port)
    }
}

package struct ReleaseAnswer: Document {
    package var released: [ClaimTarget] = []

    package init() {}

    package mutating func map(_ fields: inout Fields) { fields.map("released", &released) }
}
