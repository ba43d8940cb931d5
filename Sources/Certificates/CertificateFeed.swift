// Sends certificates and challenges to workers. A worker gets its connections over the same socket, so it has applied an update before
// it sees any connection that was accepted later.

import PikoControl
import PikoCrypto
import PikoFeatureSeam
import PikoMemory
import PikoReactor
import PikoTelemetry

/// Turns updates into memory files.
struct CertificateFeed {
    struct Item {
        var kind: CertificateUpdate.Kind
        var name = ""
        var time: Int64 = 0
        var value: SecretBytes?

        var size: Int { CertificateUpdate.headerBytes + name.utf8.count + (value?.count ?? 0) }

        static func status(of name: String, orderingUntil: Int64, reason: String) -> Item {
            var bytes = Array(reason.utf8)
            return Item(kind: .ordering, name: name, time: orderingUntil, value: bytes.isEmpty ? nil : SecretBytes(taking: &bytes))
        }
    }

    let parts: any FeatureParts

    /// Small enough for a worker to apply in about a millisecond.
    private static let pageBytes = 524_288

    /// Sends to all workers, or to one.
    func send(_ items: [Item], to only: WorkerProcess? = nil) {
        let workers = (only.map { [$0] } ?? parts.workers).filter(\.link.hasGreeted)
        var rest = items[...]
        while !rest.isEmpty, !workers.isEmpty {
            var size = 0
            let page = rest.prefix {
                guard size < Self.pageBytes else { return false }
                size += $0.size
                return true
            }
            rest = rest.dropFirst(page.count)
            send(page, size: size, to: workers)
        }
    }

    private func send(_ page: ArraySlice<Item>, size: Int, to workers: [WorkerProcess]) {
        var buffer = ByteBuffer()
        defer {
            var span = buffer.mutableSpan
            SecretBytes.wipe(&span)
        }
        CredentialBundle.makeRoom(size, in: &buffer)
        for item in page {
            (item.value ?? SecretBytes(copying: Span())).withSpan {
                CertificateUpdate.append(item.kind, item.name, time: item.time, $0, to: &buffer)
            }
        }
        do throws(SystemError) {
            let file = try MemoryFile.make(name: "piko-certificates", holding: buffer.span)
            let packet = FeatureUpdate.certificates(bytes: UInt64(size)).packets[0]
            for process in workers {
                process.link.send(packet.message, fields: packet.fields, taking: [try FileContents.duplicate(file.raw).take()])
            }
        } catch {
            parts.log.error(.server, "cannot hand certificates to a worker") { $0.field("err", error.description) }
            for process in workers { process.noteMissed(.automaticCertificates) }
        }
    }
}
