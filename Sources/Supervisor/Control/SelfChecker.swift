// Runs `piko server check` or `diagnose` for a user of the control socket, as a child with this server's own command line.

import PikoBase
import PikoConfig
import PikoFeatureSeam
import PikoHelperJobs
import PikoReactor
import PikoJSON

/// Answers the command `self-check`.
final class SelfChecker {
    private let parts: NodeParts
    private var children: [UInt64: ChildProcess] = [:]

    private static let childrenMax = 4

    init(_ parts: NodeParts) { self.parts = parts }

    func run(_ message: JSONValue, _ reply: @escaping (JSONValue) -> Void) {
        guard let request = SelfCheck(message) else { return reply(Self.refusal("unknown kind of check")) }
        if let path = request.configPath, path != parts.invocation.configPath.flatMap(ProgramEnvironment.realPath) {
            return reply(Self.refusal("the server reads another file"))
        }
        guard children.count < Self.childrenMax else { return reply(Self.refusal("too many checks are running")) }
        do throws(SystemError) {
            try start(request, reply)
        } catch {
            reply(Self.refusal(error.description))
        }
    }

    private static func refusal(_ text: String) -> JSONValue { JSONValue(fields: ["error": .string(text)]) }

    private func start(_ request: SelfCheck, _ reply: @escaping (JSONValue) -> Void) throws(SystemError) {
        var pair = try Sockets.pair(.stream)
        let theirs = pair.takeSecond()
        let lines = try LineStream(parts.loop, adopting: pair.takeFirst(), bytesMax: SelfCheck.outcomeBytesMax)
        // The configuration may refer to any variable, and the child has the supervisor's rights anyway.
        var description = ProcessDescription(
            path: "\(parts.folder)/piko",
            arguments: ["piko", "server", request.kind.rawValue] + parts.invocation.words + (request.isJSON ? ["--output=json"] : []),
            environment: ProgramEnvironment.strings + ["\(SelfCheck.variable)=\(request.json.documentText)"])
        (description.descriptors, description.diesWithParent) = ([theirs.raw], true)
        let id = Random.number()
        let limit = CallbackTimer(parts.loop) { [self] in children[id]?.signal(EndSignal.kill) }
        do throws(SystemError) {
            children[id] = try ChildProcess.spawn(parts.loop, description) { [self] _ in
                limit.cancel()
                children[id] = nil
            }
        } catch {
            lines.close()
            throw error
        }
        limit.schedule(after: SelfCheck.timeMax)
        lines.received = { line in
            lines.close()
            let bytes = line ?? []
            reply(
                (try? JSONValue.parse(bytes.span, bytesMax: SelfCheck.outcomeBytesMax)) ?? Self.refusal("the check ended without a result"))
        }
    }
}
