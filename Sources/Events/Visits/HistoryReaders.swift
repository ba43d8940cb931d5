// The nodes that are fetching this node's history. A stopping node waits for them, because it may have the only copy.

import PikoBase
import PikoFeatureSeam
import PikoReactor

/// Watches the questions of their `HistoryFetcher`s.
final class HistoryReaders {
    private let parts: any FeatureParts
    /// By node: the services from which it has had no empty page yet.
    private var readers: [String: (services: Set<String>, lastAsked: Instant)] = [:]

    private static let patience = Duration.seconds(10)

    init(_ parts: any FeatureParts) { self.parts = parts }

    var isAnyoneFetching: Bool {
        readers.contains { parts.loop.now - $0.value.lastAsked < Self.patience && parts.records.peers.contains($0.key) }
    }

    /// Like `EventStore.find`, for a question from a node.
    func find(
        _ question: EventQuestion, in store: EventStore, of service: String, for node: String, done: @escaping (EventLines) -> Void
    ) -> Bool {
        guard question.isOldestFirst else { return store.find(question, done: done) }
        readers = readers.filter { $0.key == node || parts.records.peers.contains($0.key) }
        let services = readers[node]?.services ?? [EventOperations.service, VisitOperations.service]
        readers[node] = (services.union([service]), parts.loop.now)
        return store.find(question) { [self] found in
            if found.bytes.isEmpty { readers[node]?.services.remove(service) }
            if readers[node]?.services.isEmpty == true { readers[node] = nil }
            done(found)
        }
    }
}
