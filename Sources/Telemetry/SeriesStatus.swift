// A table of requests by status and method gives up detail as it fills: first the method, then the exact status. An error stays an error.

/// The status of a series: a code from 100 to 999, or a class from 1 to 5.
public struct SeriesStatus: Equatable, Sendable {
    let rawValue: Int

    /// Rows for the five classes, and for the gateway errors, which alerts look for.
    private static let classReserve = 8
    /// Those, and eight rows for statuses without a method.
    private static let statusReserve = 16

    public init?(code: Int) {
        guard code >= 100, code <= 999 else { return nil }
        rawValue = code
    }

    init?(statusClass: Int) {
        guard statusClass >= 1, statusClass <= 5 else { return nil }
        rawValue = statusClass
    }

    private var isClass: Bool { rawValue < 100 }
    private var isGatewayError: Bool { rawValue >= 502 && rawValue <= 504 }
    var statusClass: Int { isClass ? rawValue : rawValue / 100 }

    /// "503" or "5xx".
    public var label: String { isClass ? "\(rawValue)xx" : "\(rawValue)" }

    /// The most detailed row that a table has room for. `find` adds a missing row only if `reserve` rows stay free.
    public func row(_ find: (_ status: SeriesStatus, _ keepsMethod: Bool, _ reserve: Int) -> Int?) -> Int? {
        if let row = find(self, true, Self.statusReserve) { return row }
        if let row = find(self, false, isGatewayError ? 0 : Self.classReserve) { return row }
        guard let wholeClass = SeriesStatus(statusClass: statusClass) else { return nil }
        return find(wholeClass, false, 0)
    }
}
