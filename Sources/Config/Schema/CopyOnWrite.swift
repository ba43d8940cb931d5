// Settings of thousands of tenants are copied and compared whenever one of them changes.

/// A value that its copies share until one of them is changed, so that copying it and comparing copies costs the same whatever it holds.
@propertyWrapper
public struct CopyOnWrite<Value: Equatable & Sendable>: Equatable, Sendable {
    @usableFromInline final class Storage: Sendable {
        @usableFromInline let value: Value

        init(_ value: Value) { self.value = value }
    }

    @usableFromInline var storage: Storage

    public init(wrappedValue: Value) { storage = Storage(wrappedValue) }

    public var wrappedValue: Value {
        @inlinable get { storage.value }
        set { storage = Storage(newValue) }
    }

    /// For passing the value on without copying its fields.
    @inlinable public var projectedValue: Self { self }

    @inlinable public static func == (one: Self, other: Self) -> Bool {
        one.storage === other.storage || one.storage.value == other.storage.value
    }
}
