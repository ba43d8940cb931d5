// A request that another worker of this node serves: the client's socket moves there, or the request is relayed.

import PikoControl
import PikoMemory
import PikoReactor
import PikoTransport
import PikoWire

extension ProxyConnection {
    /// The socket left its loop, with what was read from it and not served.
    func moved(_ descriptor: consuming OwnedDescriptor, _ input: Span<UInt8>) {
        // Who serves the request draws again.
        giveBackDrawn(withRate: true)
        closeRelays()
        guard let destination else {
            port.connections.moveOn(self, descriptor, peer: peer, moves: isRelayed ? moves : 0, input: input)
            return
        }
        port.connections.untrack(self)
        if port.siblings.isLinked(destination) {
            return port.siblings.move(descriptor, to: destination, listener: .proxy, client: peer, moves: moves + 1, input: input)
        }
        // It ended meanwhile: the client stays, and its request is routed anew.
        var kept = ByteBuffer()
        kept.append(input)
        port.connections.adopt(descriptor, Arrival(listener: .proxy, peer: peer, moves: moves + 1), input: kept)
    }

    /// Sends the request to the sibling, over a connection that it serves as a client's.
    func relay(to sibling: UInt32) {
        hasServed = true
        request.way = .sibling(sibling)
        let passage = Passage.sibling(fields: HopProof.tenantField(request.endpoint?.tenant ?? []) + nameField + earlyDataField)
        if let idle = relays[sibling], idle.isIdle {
            proceed(with: idle, as: passage)
            return
        }
        guard let stream = port.siblings.openRelay(to: sibling, client: peer, moves: RelayMark.next(moves, isSecure: isSecure)) else {
            advance(.siblingUnreachable)
            return
        }
        port.telemetry.relayed()
        let upstream = HTTPUpstream(stream, pool: nil, keepsOpen: true)
        relays.updateValue(upstream, forKey: sibling)?.retire()
        proceed(with: upstream, as: passage)
    }

    func closeRelays() {
        for upstream in relays.values { upstream.retire() }
        relays = [:]
    }
}
