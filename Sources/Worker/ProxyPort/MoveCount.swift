// Translates a connection's `moves` count for the route machine.

import PikoControl

extension MoveCount {
    static func relaying(_ moves: UInt8) -> RouteMachine.Relaying { isLast(moves) ? .last : isRelayed(moves) ? .once : .none }
}
