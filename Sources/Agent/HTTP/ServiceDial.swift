// A dial to a service, which first takes the place of a parked connection.

internal import PikoReactor
internal import PikoTunnels

/// Keeps itself alive until it is over.
final class ServiceDial {
    typealias Completion = (Result<Channel, DialError>) -> Void

    private var wait: ParkedConnections.Wait?
    private var dial: ChannelDial?
    private var isCancelled = false

    /// `start` makes the dial. `completion` runs once, later, unless this is cancelled.
    init(replacing parked: ParkedConnections?, start: @escaping (@escaping Completion) -> ChannelDial, completion: @escaping Completion) {
        wait = parked?.beginWait()
        let begin = { [self] in
            guard !isCancelled else { return }
            dial = start { [self] result in
                dial = nil
                completion(result)
                wait = nil
            }
        }
        if let parked { parked.makeRoom(then: begin) } else { begin() }
    }

    func cancel() {
        isCancelled = true
        dial.take()?.cancel()
        wait = nil
    }
}
