// The supervisor lends each UDP socket to one worker at a time. docs/dev/protocol-udp.md describes the steps.

/// One step of a loan.
public struct PortLoan: Equatable, Sendable {
    public enum Step: UInt8, Sendable {
        /// Descriptors: the socket, and a memory file with the previous worker's flows.
        case lend = 1
        /// Descriptor: an empty memory file for the flows.
        case recall = 2
        /// The worker's answer to `recall`, also if it did not have the socket.
        case returned = 3
    }

    public var step: Step
    /// The socket's address.
    public var address: String

    public init(_ step: Step, _ address: String) { (self.step, self.address) = (step, address) }

    public var packet: ControlPacket { ControlPacket(.portLoan(self), ControlFields(.udp, line: "")) }

    var descriptorCount: Int { step == .lend ? 2 : step == .recall ? 1 : 0 }
}
