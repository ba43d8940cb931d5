// The messages between a feature's two halves, in the supervisor and in the workers. ReleasedEncodings.swift has their wire forms.

public import PikoBase
public import PikoFleet

/// From a worker to the supervisor.
public enum FeatureRequest: Equatable, Sendable {
    /// Repeats the offers of open tunnels for a new supervisor.
    case offers([OfferLine])
    case login(LoginQuestion)
    case portLoan(PortLoan)
    case inventory([InventoryUpdate])
    /// Spends a device's proof, whose nonce was made at `time`. `proofSpent` answers it.
    case spendProof(request: UInt64, digest: UInt64, time: Instant)
    /// A report with the same number answers it.
    case api(request: UInt64, APICall)
    case visits([VisitReport])
}

/// From the supervisor to a worker.
public enum FeatureUpdate: Equatable, Sendable {
    case leases([ClaimUpdate])
    /// Changes to the table of users, one a line.
    case users([String])
    /// A part of the guards that apply beside the configuration's.
    case guards([String])
    case adminKeys(AdminKeyFilter)
    case login(LoginAnswer)
    case portLoan(PortLoan)
    /// Descriptor: a memory file of this size, which holds `CertificateUpdate`s.
    case certificates(bytes: UInt64)
    /// An order for the tunnel's device.
    case fleetOrder(tunnel: UInt64, FleetOrder)
    /// Ping the tunnel's device, so that the tunnel ends soon if the device is gone.
    case pingDevice(tunnel: UInt64)
    case proofSpent(request: UInt64, ProofVerdict)
}

/// What the supervisor's ledger says about a device's proof.
public enum ProofVerdict: UInt16, Sendable {
    case firstUse = 200
    case replayed = 409
}

/// A control message with its tagged fields, as one datagram carries it.
public struct ControlPacket: Equatable, Sendable {
    public var message: ControlMessage
    public var fields: ControlFields

    public init(_ message: ControlMessage, _ fields: ControlFields = ControlFields()) {
        self.message = message
        self.fields = fields
    }

    /// A feature's message would mean something else without its fields, so only a peer that knows them may get it.
    public func isUnderstood(by peer: ControlFeatures) -> Bool { fields.limited(to: peer) == fields }
}
