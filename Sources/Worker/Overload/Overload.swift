// The parts that keep a worker serving when CPU or memory runs short. docs/dev/overload.md explains how they work together.

import PikoBase
import PikoReactor
import PikoTelemetry
import PikoTransport
import PikoWire

/// One worker's defences against overload.
final class Overload {
    enum Resource { case cpu, memory }

    /// How often each queue looks at what waits in it.
    static let sweepInterval = Duration.milliseconds(250)
    /// How many requests start, and how many connections are sorted, in one turn of the loop.
    static let stepsPerTurn = 16
    static let longWait = FairQueue<Ticket>.longWait

    let requests: RequestQueue
    let connections: ConnectionQueue
    let memory: MemoryGuard
    let streams: StreamAdmission
    private unowned let port: ProxyPort
    private var spells: [Resource: Spell] = [:]

    init(_ port: ProxyPort) {
        self.port = port
        requests = RequestQueue(port)
        connections = ConnectionQueue(port, requests: requests)
        memory = MemoryGuard(port)
        streams = StreamAdmission(port, memory: memory)
    }

    /// The node shuts down. Whatever waits must reach its agent before the agent leaves.
    func startAll() {
        connections.admitAll()
        requests.startAll()
        streams.startAll()
    }

    /// The request is over, so it waits for nothing and has nothing reserved.
    func requestEnded(_ client: ProxyConnection) {
        let ticket = client.load.ticket
        ticket?.redeem()
        client.load.idleSince = client.context.loop.now
        guard let connection = client.http2?.client else { return }
        let isNoted = exchange(&client.load.isLarge, with: false)
        if !isNoted, let firstByte = client.summary.firstByte, !client.isDead {
            let serviceTime = firstByte - max(client.summary.started, client.load.resumedAt)
            connection.gate.history.note(bytes: Int(clamping: client.summary.responseBodyBytes), serviceTime: serviceTime)
        }
        streams.endReservation(of: client)
    }

    /// A visitor has waited for long. `isHarm`: a request has failed.
    func noteShortage(of resource: Resource, isHarm: Bool = false) {
        guard spells[resource, default: Spell()].note(at: port.context.loop.now, isHarm: isHarm) else { return }
        port.telemetry.counters.count(overload: resource == .cpu ? .cpuSeconds : .memorySeconds)
    }

    /// Counts a refused request, and returns its error.
    func refusal(for resource: Resource) -> HTTPError {
        port.telemetry.counters.count(overload: .requestsRefused)
        noteShortage(of: resource, isHarm: true)
        return .overloaded
    }
}

extension HTTPError {
    static let overloaded = HTTPError(status: 503, reason: "server overloaded", cause: .overloaded)
}
