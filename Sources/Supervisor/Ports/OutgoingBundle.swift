// Writes a node's credentials for one worker. A pair that the worker already has takes only its number, so a renewal costs little.

import PikoBase
import PikoControl
import PikoCrypto
import PikoFeatureSeam
import PikoMemory
import PikoReactor

/// The entries of one `CredentialBundle`.
struct OutgoingBundle {
    private enum Value {
        case open([UInt8])
        case secret(SecretBytes)

        var count: Int {
            switch self {
            case .open(let bytes): bytes.count
            case .secret(let bytes): bytes.count
            }
        }
    }

    private var entries: [(kind: CredentialKind, port: ListenerKind?, value: Value)] = []
    private let known: Set<UInt64>?
    /// The numbers of all pairs that the worker has afterwards.
    private(set) var certificates: Set<UInt64> = []

    /// `known`: the numbers of the pairs that the worker has. Nil: it reads neither numbers nor summaries.
    init(_ credentials: NodeCredentials, tickets: [SecretBytes], known: Set<UInt64>?) {
        self.known = known
        for key in tickets { entries.append((.ticketKey, nil, .secret(key))) }
        for (port, material) in credentials.ports { add(material, of: port) }
        for (number, material) in credentials.tcpPorts {
            entries.append((.tcpPort, nil, .open([UInt8(truncatingIfNeeded: number), UInt8(number >> 8)])))
            add(material, of: .tcp)
        }
        if let nodes = credentials.nodes { add(nodes) }
    }

    private mutating func add(_ material: TLSServerMaterial, of port: ListenerKind) {
        var numbers: [UInt8] = []
        func endRun() {
            if !numbers.isEmpty { entries.append((.knownPairs, port, .open(numbers))) }
            numbers = []
        }
        for certificate in material.certificates {
            let isRepeated = !certificates.insert(certificate.number).inserted
            if let known, isRepeated || known.contains(certificate.number) {
                CredentialBundle.append(pairNumber: certificate.number, to: &numbers)
            } else {
                endRun()
                add(certificate, of: port)
            }
        }
        endRun()
        if let authorities = material.clientAuthorities { entries.append((.clientAuthorities, port, .open(authorities))) }
    }

    private mutating func add(_ certificate: CheckedCertificate, of port: ListenerKind) {
        entries.append((.certificate, port, .open(certificate.pair.certificate)))
        if known != nil {
            var number: [UInt8] = []
            CredentialBundle.append(pairNumber: certificate.number, to: &number)
            entries.append((.summary, port, .open(number + certificate.summary.text.utf8)))
        }
        entries.append((.key, port, .secret(certificate.pair.key)))
    }

    private mutating func add(_ nodes: TLSClientMaterial) {
        var authorities: [UInt8] = []
        if case .authorities(let bytes) = nodes.trust { authorities = bytes }
        entries.append((.nodeAuthorities, nil, .open(authorities)))
        guard let pair = nodes.certificate else { return }
        entries.append((.nodeCertificate, nil, .open(pair.certificate)))
        entries.append((.nodeKey, nil, .secret(pair.key)))
    }

    /// A memory file with all entries.
    func file(bytes count: inout UInt64) throws(SystemError) -> OwnedDescriptor {
        var buffer = ByteBuffer()
        CredentialBundle.makeRoom(entries.reduce(0) { $0 + CredentialBundle.entryBytes + $1.value.count }, in: &buffer)
        for (kind, port, value) in entries {
            switch value {
            case .open(let bytes): CredentialBundle.append(kind, port: port, bytes.span, to: &buffer)
            case .secret(let bytes): bytes.withSpan { CredentialBundle.append(kind, port: port, $0, to: &buffer) }
            }
        }
        defer {
            var span = buffer.mutableSpan
            SecretBytes.wipe(&span)
        }
        count = UInt64(buffer.count)
        return try MemoryFile.make(name: "piko-credentials", holding: buffer.span)
    }
}
