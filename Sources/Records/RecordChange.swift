// The ways to write a record. Each has its own rule for writes that happened elsewhere at the same time.

/// One part of a write.
public enum RecordChange: Equatable, Sendable {
    /// The later write wins. Each node forgets the record at `expires`, in seconds since 1970 by its own clock. An older copy could
    /// then return, so give every write of such a key an expiry.
    case set(RecordKey, [UInt8], expires: UInt64? = nil)
    /// The later write wins. The tombstone lasts as long as the record would have.
    case delete(RecordKey)
    /// Beats every `set` and `delete` that has not seen it. Nil deletes.
    case restrict(RecordKey, [UInt8]?)
    /// Beats everything, for ever.
    case end(RecordKey, note: [UInt8] = [])

    public var key: RecordKey {
        switch self {
        case .set(let key, _, _), .delete(let key), .restrict(let key, _), .end(let key, _): key
        }
    }

    public var isTombstone: Bool { if case .end = self { true } else { false } }

    /// The record after this change; nil if there is nothing to delete.
    func applied(to old: Record?, stamp: RecordStamp) throws(RecordRefusal) -> Record? {
        guard key.isValid else { throw .invalid("a record's kind is invalid, or its name exceeds \(RecordLimits.nameBytesMax) bytes") }
        if old?.isEnded == true {
            if case .set = self { throw .ended(key) }
            return old
        }
        var record = Record(key: key, latest: Record.Write(stamp: stamp), restrictions: old?.restrictions.map(\.lifted) ?? [])
        switch self {
        case .set(_, let value, let expires):
            record.latest.value = try checked(value, RecordLimits.valueBytesMax)
            record.latest.expires = expires.map { max($0, old?.expires ?? 1) } ?? 0
        case .delete:
            guard let old else { return nil }
            record.latest.expires = old.latest.expires
        case .restrict(_, let value):
            record.latest.value = try checked(value, RecordLimits.restrictiveBytesMax)
            record.restrictions = Record.latest(of: record.restrictions + [Record.Restriction(write: record.latest)])
        case .end(_, let note):
            record.latest.value = try checked(note, RecordLimits.noteBytesMax)
            (record.isEnded, record.restrictions) = (true, [])
        }
        return record
    }

    private func checked(_ value: [UInt8]?, _ bytesMax: Int) throws(RecordRefusal) -> [UInt8]? {
        if let value, value.count > bytesMax { throw .invalid("the record \(key) has \(value.count) bytes; the limit is \(bytesMax)") }
        return value
    }
}

/// Why a write changed nothing.
public enum RecordRefusal: Error, Equatable, Sendable, CustomStringConvertible {
    /// With the advice for the operator.
    case oldMember(String)
    case wouldNotLast(String)
    case catchingUp
    case full
    case invalid(String)
    case ended(RecordKey)
    case cannotStore(String)

    public var description: String {
        switch self {
        case .oldMember(let advice): advice
        case .wouldNotLast(let reason): "the change would not last: \(reason)"
        case .catchingUp: "this node is still catching up with the cluster; try again, or see piko server status problems"
        case .full: "the cluster's records are at their limit; remove users or domains that you no longer need"
        case .invalid(let reason): reason
        case .ended(let key): "\(key) is revoked or removed, and cannot be changed"
        case .cannotStore(let reason): "cannot store the change: \(reason)"
        }
    }
}
