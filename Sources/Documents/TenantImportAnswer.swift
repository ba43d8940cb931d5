// What a node does with one tenant of `piko tenants import`.

/// The answer to the command `import-tenant`.
package struct TenantImportAnswer: ChangeAnswer {
    package enum Outcome: String, FieldWord {
        case imported
        /// The name has a record with the file's settings.
        case same
        /// The name has a record with other settings.
        case differs
        case removed
    }

    package var outcome = Outcome.imported
    package var isSuspended = false
    package var receipt = Receipt()

    package init() {}

    package mutating func map(_ fields: inout Fields) {
        fields.map("outcome", &outcome)
        fields.map("suspended", &isSuspended)
        receipt.map(&fields)
    }
}
