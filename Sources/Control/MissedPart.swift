// What a worker needs and did not get, because a descriptor could not be made, sent or received.

/// The supervisor sends it again until the worker has it.
public enum MissedPart: Hashable, Sendable, CustomStringConvertible {
    /// The certificates, keys and CAs from files.
    case credentials
    case automaticCertificates
    /// The socket to that worker.
    case sibling(UInt32)

    /// Smaller numbers name a sibling.
    private static let credentialsNumber: UInt64 = 1 << 32
    private static let automaticCertificatesNumber: UInt64 = 2 << 32

    /// Nil if the message reports nothing that this build knows.
    public init?(_ fields: ControlFields) {
        guard let number = fields.number(.missed) else { return nil }
        switch number {
        case Self.credentialsNumber: self = .credentials
        case Self.automaticCertificatesNumber: self = .automaticCertificates
        default:
            guard let worker = UInt32(exactly: number) else { return nil }
            self = .sibling(worker)
        }
    }

    var fields: ControlFields {
        var fields = ControlFields()
        switch self {
        case .credentials: fields.set(.missed, number: Self.credentialsNumber)
        case .automaticCertificates: fields.set(.missed, number: Self.automaticCertificatesNumber)
        case .sibling(let worker): fields.set(.missed, number: UInt64(worker))
        }
        return fields
    }

    public var description: String {
        switch self {
        case .credentials: "its certificates and CAs"
        case .automaticCertificates: "its automatic certificates"
        case .sibling(let worker): "its socket to worker \(worker)"
        }
    }
}
