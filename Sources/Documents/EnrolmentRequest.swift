// What `piko fleet key` asks of a server.

/// An enrolment token, whose ID and end the command has chosen.
package struct EnrolmentRequest: RequestDocument {
    package var prefix = ""
    package var id = ""
    package var tenant: String?
    /// In seconds since 1970.
    package var expiry: UInt64?

    package init() {}

    package mutating func map(_ fields: inout Fields) {
        fields.map("prefix", &prefix)
        fields.map("jti", &id)
        fields.optional("tenant", &tenant)
        fields.optional("expiry", &expiry)
        fields.require(TokenRequest.isPrefix(prefix), field: "prefix", TokenRequest.prefixRule)
        fields.require(TokenRequest.isPrefix(id), field: "jti", TokenRequest.prefixRule)
    }
}

/// What a tenant's enrolment tokens are derived from, beside the fleet's key.
package struct EnrolmentScope: Document {
    package var scope = ""

    package init() {}

    package mutating func map(_ fields: inout Fields) { fields.map("scope", &scope) }
}
