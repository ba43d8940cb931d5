// The entry of every helper: `piko WORD ARGUMENT… USER`. Helpers parse what strangers send, so they first drop their privileges and
// become USER ("-" keeps the user). Descriptor 3 is a socket to the supervisor.

import PikoHelperJobs
import PikoReactor

package enum HelperMain {
    private typealias Work = () throws -> Int32

    /// Runs a helper and returns its exit status. Nil if the words name none.
    package static func run(_ words: [String]) -> Int32? {
        guard words.count >= 2, let name = words.last, let work = work(words[0], Array(words.dropFirst().dropLast())) else { return nil }
        let user = UserIdentity(text: name)
        guard user != nil || name == "-" else { return nil }
        do {
            try Confinement.dropPrivileges(user)
            return try work()
        } catch {
            Output.complain("piko \(words[0]): \(error)\n")
            return 1
        }
    }

    private static func work(_ word: String, _ arguments: [String]) -> Work? {
        let time = arguments.last.flatMap { Int64($0) }.map { Duration.milliseconds($0) }
        switch (word, arguments.count, time) {
        case (ACMEHelper.orderWord, 0, _): return { ACMEOrder.run(try HelperLine()) }
        case (ACMEHelper.dnsWord, 0, _): return { try DNSResponder.run(try HelperLine()) }
        case (KeySetJob.word, 2, let time?): return answering { try KeySetClient.fetch(KeySetJob(url: arguments[0]), within: time) }
        case (KeySetJob.word, 3, let time?) where arguments[1] == KeySetJob.publicMark:
            return answering { try KeySetClient.fetch(KeySetJob(url: arguments[0], isPublicOnly: true), within: time) }
        case (WebhookJob.word, 1, let time?):
            guard let job = WebhookJob(environment: ProgramEnvironment.variables) else { return nil }
            return answering { try WebhookClient.post(job, within: time) }
        case (LoginJob.word, 1, let time?):
            guard let job = LoginJob(environment: ProgramEnvironment.variables) else { return nil }
            // The helper's own user may not be allowed to read the file.
            let web = Result { try ProviderClient.web(for: job.provider) }
            return answering { Array(try ProviderClient(job, web.get(), within: time).answer().utf8) }
        default: return nil
        }
    }

    /// The work of a `HelperJob`, which has one answer.
    private static func answering(_ result: @escaping () throws -> [UInt8]) -> Work {
        {
            var answer: [UInt8]
            do {
                answer = [HelperStatus.found] + (try result())
            } catch {
                answer = [HelperStatus.failed] + ((error as? CommandFailure)?.message ?? "\(error)").utf8
            }
            return InheritedOutput.write(descriptor: 3, bytes: answer.span) && answer[0] == HelperStatus.found ? 0 : 1
        }
    }
}
