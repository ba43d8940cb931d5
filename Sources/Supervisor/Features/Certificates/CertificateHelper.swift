// A running `piko acme-order` or `piko acme-dns`, and the lines of JSON that the supervisor exchanges with it.

import PikoConfig
import PikoJSON
import PikoReactor
import PikoTelemetry

/// One helper process. It ends with `stop`.
final class CertificateHelper {
    private let lines: LineStream
    private var child: ChildProcess?

    /// `received` gets each message, and nil if the helper has ended by itself.
    init(
        _ loop: Loop, _ program: HelperProcess.Program, _ word: String, lending descriptors: [Int32] = [], environment: [String] = [],
        received: @escaping (JSONValue?) -> Void
    ) throws(SystemError) {
        var pair = try Sockets.pair(.stream)
        let theirs = pair.takeSecond()
        lines = try LineStream(loop, adopting: pair.takeFirst(), bytesMax: JSONValue.bytesMax)
        var description = ProcessDescription(
            path: program.path, arguments: ["piko", word, program.user?.text ?? "-"], environment: ChildEnvironment.strings + environment)
        description.descriptors = [theirs.raw] + descriptors
        description.diesWithParent = true
        do throws(SystemError) {
            // The strong reference keeps this object alive until the child is reaped.
            child = try ChildProcess.spawn(loop, description) { [self] _ in child = nil }
        } catch {
            lines.close()
            throw error
        }
        lines.received = { line in
            guard let line else { return received(nil) }
            received((try? JSONValue.parse(line.span)) ?? .null)
        }
    }

    func send(_ message: JSONValue) { lines.send(message.documentBytes) }

    func stop() {
        lines.close()
        child?.signal(EndSignal.kill)
    }
}
